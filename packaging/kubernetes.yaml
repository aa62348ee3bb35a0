# Three nodes on Kubernetes. The keys that they share are made once, and kept somewhere safe, too:
#   kubectl create secret generic escapement-keys \
#     --from-literal=jwt.key="$(head -c 48 /dev/urandom | base64 -w 0)" --from-literal=master.key="$(head -c 48 /dev/urandom | base64 -w 0)"
#   kubectl apply -f packaging/kubernetes.yaml
# The pods wait for the certificates with which they authenticate each other. Keep tls/ca.key, to add nodes later:
#   kubectl get configmap escapement --output jsonpath='{.data.cluster\.toml}' > cluster.toml
#   escapement cluster certificates --config cluster.toml
#   kubectl create secret generic escapement-tls $(printf -- '--from-file=%s ' tls/ca.pem tls/node-*)
# A token for the command line:
#   kubectl exec escapement-0 -- escapement token mint --key-file /etc/escapement/keys/jwt.key \
#     --subject me --tenant acme --role admin --role cluster-admin --ttl 12h
# Metrics need a token, which scrape annotations cannot send: use packaging/prometheus/pod-monitor.yaml.
apiVersion: v1
kind: ConfigMap
metadata:
  name: escapement
  labels: {app.kubernetes.io/name: escapement}
data:
  # Pods come back under other addresses: nodes know each other by name.
  cluster.toml: |
    [cluster]
    name = "kubernetes"

    [[node]]
    id = 1
    api = "escapement-0.escapement-nodes:7070"
    peer = "escapement-0.escapement-nodes:7170"
    data = "/var/lib/escapement/1"

    [[node]]
    id = 2
    api = "escapement-1.escapement-nodes:7070"
    peer = "escapement-1.escapement-nodes:7170"
    data = "/var/lib/escapement/2"

    [[node]]
    id = 3
    api = "escapement-2.escapement-nodes:7070"
    peer = "escapement-2.escapement-nodes:7170"
    data = "/var/lib/escapement/3"

    [security]
    jwt_key_file = "keys/jwt.key"

    [execution]
    stop_timeout = "300s"        # how long a stopping pod waits for its jobs; change terminationGracePeriodSeconds with it
    # The private addresses that tasks may call: the usual ranges of pods and services. Narrow them to your cluster's,
    # and add its IPv6 ranges if it has any. They leave out the metadata services of cloud providers.
    egress_allow = ["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/11"]
    # Programs can use only these paths and their own directory. It needs Linux 5.15 (docs/guides/programs.md).
    sandbox = { read = ["/usr", "/bin", "/lib", "/etc", "/proc"], write = ["/dev/shm"], network = true }
    env_deny = [                 # variables that tasks may not set, because they make an allowed program load other code
      "LD_*", "GCONV_PATH", "GLIBC_TUNABLES", "OPENSSL_CONF", "OPENSSL_ENGINES", "OPENSSL_MODULES",
      "ENV", "BASH_ENV", "BASH_FUNC_*", "BASHOPTS", "SHELLOPTS", "PS4", "ZDOTDIR",
      "PYTHONHOME", "PYTHONPATH", "PYTHONPLATLIBDIR", "PYTHONPYCACHEPREFIX", "PYTHONUSERBASE",
      "PYTHONBREAKPOINT", "PYTHONINSPECT", "PYTHONSTARTUP", "PYTHONWARNINGS",
      "NODE_OPTIONS", "NODE_PATH", "PERL5*", "PERLLIB", "RUBYLIB", "RUBYOPT", "PHPRC", "PHP_INI_SCAN_DIR", "LUA_*",
      "CLASSPATH", "JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS", "DOTNET_STARTUP_HOOKS",
    ]

    [storage]
    master_key_file = "keys/master.key"

    # From the secret escapement-tls. The API stays on HTTP, for an Ingress; to change that, see docs/operations/security.md.
    [tls]
    peer_ca = "ca.pem"
    peer_certificate = "node-{id}.pem"
    peer_key = "node-{id}.key"
---
# What clients call: any node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: escapement
  labels: {app.kubernetes.io/name: escapement}
spec:
  selector: {app.kubernetes.io/name: escapement}
  ports:
    - {name: http, port: 7070}
---
# How nodes find each other, before they are ready, too.
apiVersion: v1
kind: Service
metadata:
  name: escapement-nodes
  labels: {app.kubernetes.io/name: escapement}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: escapement}
  ports:
    - {name: http, port: 7070}
    - {name: peer, port: 7170}
---
# One node at a time may be taken away: two of three go on.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: escapement
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: escapement}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: escapement
  labels: {app.kubernetes.io/name: escapement}
spec:
  serviceName: escapement-nodes
  replicas: 3
  # A new cluster begins when all of its nodes are there.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app.kubernetes.io/name: escapement}
  template:
    metadata:
      labels: {app.kubernetes.io/name: escapement}
    spec:
      # execution.stop_timeout, plus 30 s to hand over attempts and the leadership.
      terminationGracePeriodSeconds: 330
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: escapement}
      securityContext:
        runAsNonRoot: true
        runAsUser: 7070
        runAsGroup: 7070
        fsGroup: 7070
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: escapement
          image: escapement        # packaging/Dockerfile
          # Node 1 is pod 0.
          command: ["/bin/sh", "-euc", "exec escapement server --config /etc/escapement/cluster.toml --node $((${HOSTNAME##*-} + 1))"]
          env:
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            # The base of callback URLs and of links in notifications. The service's full name works from every
            # namespace. With an Ingress, put its URL here, so that the links work in a browser.
            - {name: PUBLIC_URL, value: "http://escapement.$(POD_NAMESPACE).svc:7070"}
            - {name: ESCAPEMENT__NODE__1__PUBLIC_URL, value: "$(PUBLIC_URL)"}
            - {name: ESCAPEMENT__NODE__2__PUBLIC_URL, value: "$(PUBLIC_URL)"}
            - {name: ESCAPEMENT__NODE__3__PUBLIC_URL, value: "$(PUBLIC_URL)"}
          ports:
            - {name: http, containerPort: 7070}
            - {name: peer, containerPort: 7170}
          startupProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
          resources:
            requests: {cpu: 250m, memory: 256Mi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/escapement}
            - {name: temporary, mountPath: /tmp}
            # A whole volume, because a file that is mounted with subPath never changes, and a reload would not see it.
            - {name: configuration, mountPath: /etc/escapement, readOnly: true}
      volumes:
        - name: temporary
          emptyDir: {}
        - name: configuration
          projected:
            defaultMode: 0440
            sources:
              - configMap: {name: escapement}
              - secret:
                  name: escapement-keys
                  items: [{key: jwt.key, path: keys/jwt.key}, {key: master.key, path: keys/master.key}]
              - secret: {name: escapement-tls}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
