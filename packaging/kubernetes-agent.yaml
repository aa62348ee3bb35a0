# An agent that runs container actions as Jobs in the namespace `batch` (docs/guides/kubernetes.md).
# Set its image, `addresses` and `container_images` below. Then:
#   kubectl apply -f packaging/kubernetes-agent.yaml
#   escapement agent token --name kubernetes |
#     kubectl --namespace escapement create secret generic escapement-agent --from-file=join-token=/dev/stdin
# For another namespace, repeat the Role and the RoleBinding `escapement-jobs` there, and add it to `namespaces`.
apiVersion: v1
kind: Namespace
metadata:
  name: escapement
  labels: {pod-security.kubernetes.io/enforce: restricted}
---
apiVersion: v1
kind: Namespace
metadata:
  name: batch
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: escapement-agent, namespace: escapement}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: escapement-agent-key, namespace: escapement}
rules:
  - {apiGroups: [""], resources: [secrets], resourceNames: [escapement-agent], verbs: [get, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: escapement-agent-key, namespace: escapement}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: escapement-agent-key}
subjects: [{kind: ServiceAccount, name: escapement-agent, namespace: escapement}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: escapement-jobs, namespace: batch}
rules:
  - {apiGroups: [batch], resources: [jobs], verbs: [create, get, list, watch, patch, delete]}
  # Only events say why a Job has no Pod, or a Pod no volume.
  - {apiGroups: [""], resources: [pods, events], verbs: [list, watch]}
  # To lift a scheduling gate, which keeps a Job that is suspended and resumed from running twice.
  - {apiGroups: [""], resources: [pods], verbs: [patch]}
  - {apiGroups: [""], resources: [pods/log], verbs: [get]}
  # Only for tasks with secrets. A new Pod of the agent reads an attempt's Secret again, to mask its output.
  - {apiGroups: [""], resources: [secrets], verbs: [create, get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: escapement-jobs, namespace: batch}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: escapement-jobs}
subjects: [{kind: ServiceAccount, name: escapement-agent, namespace: escapement}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: escapement-agent, namespace: escapement}
data:
  agent.toml: |
    addresses = ["http://escapement.default.svc:7070"]   # the Service of kubernetes.yaml; use https on a shared network
    name = "kubernetes"
    data = "/var/lib/escapement/agent"
    join_file = "join-token"

    [execution]
    container_images = ["registry.example/jobs/*"]
    slots = 1000

    [kubernetes]
    namespaces = ["batch"]
    key_secret = "escapement/escapement-agent"
    service_accounts = []
    secrets = []
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: escapement-agent, namespace: escapement}
spec:
  # The cluster serves one instance of an agent, and refuses a second.
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {app.kubernetes.io/name: escapement-agent}
  template:
    metadata:
      labels: {app.kubernetes.io/name: escapement-agent}
    spec:
      serviceAccountName: escapement-agent
      # Otherwise a Service named `escapement` would set variables that begin with ESCAPEMENT_.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 7070
        runAsGroup: 7070
        fsGroup: 7070
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: agent
          image: escapement        # packaging/Dockerfile
          imagePullPolicy: IfNotPresent
          command: [escapement, agent, run, --config, /etc/escapement/agent.toml]
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/escapement}
            - {name: configuration, mountPath: /etc/escapement, readOnly: true}
      volumes:
        - name: data
          emptyDir: {}
        - name: configuration
          projected:
            defaultMode: 0440
            sources:
              - configMap: {name: escapement-agent}
              - secret: {name: escapement-agent, items: [{key: join-token, path: join-token}]}
