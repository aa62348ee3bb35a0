//! Finds the API server and the agent's credentials: in its Pod's service account, or in a kubeconfig.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use escapement_client::connection::is_loopback;
use escapement_client::failure::with_causes;
use escapement_telemetry::keepalive::with_keepalive;
use hyper_util::client::proxy::matcher::Matcher;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::{Client, Proxy, Url};
use rustls::pki_types::ServerName;
use serde_json::{Value, json};

use super::KubernetesSettings;
use super::status::{items, text};
use super::tls::client_config;

const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const PLUGIN_TIMEOUT: Duration = Duration::from_secs(30);
/// Without these, the agent would act as someone else, or trust another server, than kubectl does.
const UNSUPPORTED: [&str; 5] = ["as", "as-groups", "auth-provider", "insecure-skip-tls-verify", "username"];
const INVALID_SERVER_NAME: &str = "`tls-server-name` must be a host name or an IP address";

/// A client with the credentials of one moment.
#[derive(Clone)]
pub(super) struct Credentials {
    pub(super) client: Client,
    pub(super) server: Url,
    /// The `Host` header, if the URL has the `tls-server-name` in its place.
    pub(super) host: Option<String>,
    pub(super) token: Option<String>,
}

/// The `cluster` and the `user` of a kubeconfig, and the directory that their paths are relative to.
struct Context {
    cluster: Value,
    user: Value,
    directory: PathBuf,
}

/// kubectl treats an empty text as unset.
fn setting(value: &Value) -> Option<&str> {
    value.as_str().filter(|it| !it.is_empty())
}

fn read(path: &Path) -> Result<Vec<u8>, String> {
    std::fs::read(path).map_err(|error| format!("cannot read {}: {error}", path.display()))
}

impl Context {
    fn of_service_account() -> Result<Self, String> {
        let (host, port) = (std::env::var("KUBERNETES_SERVICE_HOST").ok())
            .zip(std::env::var("KUBERNETES_SERVICE_PORT").ok())
            .ok_or("this agent does not run in a Pod: set `kubernetes.kubeconfig`")?;
        let host = if host.contains(':') { format!("[{host}]") } else { host };
        let cluster =
            json!({ "server": format!("https://{host}:{port}"), "certificate-authority": "ca.crt" });
        Ok(Self { cluster, user: json!({ "tokenFile": "token" }), directory: SERVICE_ACCOUNT.into() })
    }

    fn of_kubeconfig(path: &Path, context: Option<&str>) -> Result<Self, String> {
        // The parser's message could quote a credential.
        let documents = escapement_formats::yaml::read(&String::from_utf8_lossy(&read(path)?));
        let config = documents.ok().and_then(|mut all| all.pop());
        let config = config.ok_or_else(|| format!("{} is not a kubeconfig", path.display()))?;
        let named = |kind: &str, name: &str| {
            let found = items(&config[format!("{kind}s")]).iter().find(|it| it["name"] == name);
            found
                .map(|it| it[kind].clone())
                .ok_or_else(|| format!("{} has no {kind} `{name}`", path.display()))
        };
        let context = named("context", context.unwrap_or(text(&config["current-context"])))?;
        let (cluster, user) =
            (named("cluster", text(&context["cluster"]))?, named("user", text(&context["user"]))?);
        let is_set = |value: &Value| !matches!(value, Value::Null | Value::Bool(false));
        if let Some(key) = UNSUPPORTED.into_iter().find(|key| is_set(&cluster[key]) || is_set(&user[key])) {
            return Err(format!("{}: `{key}` is not supported", path.display()));
        }
        Ok(Self { cluster, user, directory: path.parent().unwrap_or(Path::new(".")).into() })
    }

    /// The PEM text in `KEY-data`, or in the file that `KEY` names.
    fn pem(&self, owner: &Value, key: &str) -> Result<Vec<u8>, String> {
        match (setting(&owner[format!("{key}-data")]), setting(&owner[key])) {
            (Some(data), _) => {
                let unwrapped: String = data.split_ascii_whitespace().collect();
                BASE64_STANDARD.decode(unwrapped.as_str()).map_err(|_| format!("`{key}-data` is not base64"))
            }
            (None, Some(path)) => read(&self.directory.join(path)),
            (None, None) => Ok(Vec::new()),
        }
    }

    /// The `status` that the user's credential plugin prints, if there is one.
    async fn run_plugin(&self) -> Result<Value, String> {
        let plugin = &self.user["exec"];
        let Some(program) = plugin["command"].as_str() else { return Ok(Value::Null) };
        let path = if program.contains('/') { self.directory.join(program) } else { program.into() };
        let request = json!({ "apiVersion": plugin["apiVersion"], "kind": "ExecCredential", "spec": { "interactive": false } });
        let mut command = tokio::process::Command::new(path);
        command
            .args(items(&plugin["args"]).iter().map(text))
            .env("KUBERNETES_EXEC_INFO", request.to_string());
        command.envs(items(&plugin["env"]).iter().map(|it| (text(&it["name"]), text(&it["value"]))));
        let failed = |reason: &str| format!("the credential plugin {program} failed: {}", reason.trim());
        let output =
            tokio::time::timeout(PLUGIN_TIMEOUT, command.stdin(Stdio::null()).kill_on_drop(true).output())
                .await;
        let output =
            output.map_err(|_| failed("it does not exit"))?.map_err(|error| failed(&error.to_string()))?;
        let printed =
            serde_json::from_slice::<Value>(&output.stdout).ok().filter(|_| output.status.success());
        printed.map(|it| it["status"].clone()).ok_or_else(|| failed(&String::from_utf8_lossy(&output.stderr)))
    }
}

impl Credentials {
    pub(super) async fn load(settings: &KubernetesSettings) -> Result<Self, String> {
        let context = match &settings.kubeconfig {
            Some(path) => Context::of_kubeconfig(path, settings.context.as_deref())?,
            None => Context::of_service_account()?,
        };
        let (Context { cluster, user, .. }, issued) = (&context, context.run_plugin().await?);
        let server =
            Url::parse(text(&cluster["server"])).ok().filter(|it| it.scheme() == "https" || is_loopback(it));
        let mut server = server.ok_or("the cluster's `server` must be an https URL")?;
        let token = match user["tokenFile"].as_str() {
            Some(path) => {
                Some(String::from_utf8_lossy(&read(&context.directory.join(path))?).trim().to_owned())
            }
            None => issued["token"].as_str().or(user["token"].as_str()).map(str::to_owned),
        };
        let invalid =
            |error: reqwest::Error| format!("cannot use the Kubernetes credentials: {}", with_causes(&error));

        let files = [context.pem(user, "client-certificate")?, context.pem(user, "client-key")?];
        let identity = [
            &files[0],
            &files[1],
            text(&issued["clientCertificateData"]).as_bytes(),
            text(&issued["clientKeyData"]).as_bytes(),
        ];
        let name = setting(&cluster["tls-server-name"]).map(|name| ServerName::try_from(name.to_owned()));
        let name = name.transpose().map_err(|_| INVALID_SERVER_NAME)?;
        let authorities = context.pem(cluster, "certificate-authority")?;
        let tls = client_config(&authorities, &identity.join(&b'\n'), name.clone())?;

        // With HTTP/2, the logs of many Pods would use up the streams of the one connection.
        let builder = with_keepalive(Client::builder()).http1_only().connect_timeout(CONNECT_TIMEOUT);
        let builder = builder.redirect(reqwest::redirect::Policy::none()).retry(reqwest::retry::never());
        let mut builder = builder.tls_backend_preconfigured(tls);

        let mut host = None;
        if let Some(proxy) = setting(&cluster["proxy-url"]) {
            builder = builder.proxy(Proxy::all(proxy_url(proxy)?.as_str()).map_err(invalid)?);
        } else if settings.kubeconfig.is_none() || is_loopback(&server) || !has_environment_proxy(&server) {
            builder = builder.no_proxy();
            // Gateways route by SNI, which reqwest takes from the URL. A proxy would connect to that name.
            if let Some(ServerName::DnsName(name)) = &name {
                let address = server.host_str().unwrap_or_default();
                host = Some(server.port().map_or(address.to_owned(), |port| format!("{address}:{port}")));
                builder = builder.dns_resolver(FixedHost(format!("{address}:0")));
                server.set_host(Some(name.as_ref())).map_err(|_| INVALID_SERVER_NAME)?;
            }
        }
        Ok(Self { client: builder.build().map_err(invalid)?, server, host, token })
    }
}

fn proxy_url(written: &str) -> Result<Url, &'static str> {
    let invalid = "`proxy-url` must be an http, https or socks5 URL";
    let mut url = Url::parse(written).map_err(|_| invalid)?;
    match url.scheme() {
        "http" | "https" | "socks5h" => {}
        // As with kubectl, the proxy resolves the server's name, which is often private.
        "socks5" => url.set_scheme("socks5h").map_err(|()| invalid)?,
        _ => return Err(invalid),
    }
    Ok(url)
}

fn has_environment_proxy(server: &Url) -> bool {
    server.as_str().parse().is_ok_and(|uri| Matcher::from_env().intercept(&uri).is_some())
}

/// Resolves every name as this `HOST:0`. The port comes from the URL.
struct FixedHost(String);

impl Resolve for FixedHost {
    fn resolve(&self, _: Name) -> Resolving {
        let host = self.0.clone();
        Box::pin(async move { Ok(Box::new(tokio::net::lookup_host(host).await?) as Addrs) })
    }
}
