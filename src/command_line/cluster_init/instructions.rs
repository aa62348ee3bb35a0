//! The shell commands that `cluster init` prints.
//!
//! Invariant: no command destroys a key that a host already has.

use std::path::Path;

use escapement_base::timestamp::Span;
use escapement_client::system;

use super::{ADMIN_TOKEN_LIFETIME, InitCommand};

/// The steps from the written `directory` to a working cluster, with explanations as comments.
pub(super) fn commands(init: &InitCommand, directory: &Path) -> String {
    let mut script = Script { init, directory: quoted(directory), text: String::new() };
    script.nodes();
    script.context();
    script.agents();
    script.programs();
    script.expiry();
    script.text.trim_start().into()
}

/// The later steps, which only README.txt has. They are comments, so that the file can be pasted as a whole.
pub(super) fn maintenance(init: &InitCommand) -> String {
    let name = &init.name;
    let tenant = quoted(Path::new(&init.tenant));
    let id = init.hosts.len() + 1;
    let validity = init.validity.option();
    format!(
        "
# Later, in this directory. To renew the token:
#   escapement token mint --key-file keys/jwt.key --subject admin --tenant {tenant} --role admin --role cluster-admin --ttl 366d > admin.token
# To add node {id}, give it a [[node]] in cluster.toml, and run:
#   escapement cluster certificates --config cluster.toml{validity}
#   mkdir -m 700 node-{id} && cp -r --parents cluster.toml keys tls/ca.pem tls/node-{id}.* node-{id}
# Copy it to its host like the others, start its `escapement server` with --join, and run:
#   escapement --context {name} cluster add-node {id} --api HOST:PORT --peer HOST:PORT
#   escapement --context {name} cluster promote {id}
# To add an agent, copy tls/ca.pem and a join token to its host, and start it there:
#   (umask 077; escapement --context {name} agent token --name NAME > agent.token)
#   escapement agent run --name NAME --address {} --ca-file ca.pem --join-file agent.token --data data --allow /bin/bash /bin/sh
",
        quoted(Path::new(&init.urls().join(",")))
    )
}

struct Script<'a> {
    init: &'a InitCommand,
    directory: String,
    text: String,
}

impl Script<'_> {
    fn nodes(&mut self) {
        let init = self.init;
        if init.debian {
            self.text += "# The cluster replaces the package's single node, and starts empty. That node's data and keys stay.\n";
        } else if !init.is_local() {
            self.text += "# These steps are for a plain binary. For the Debian package, run `cluster init` with --debian.\n";
        }
        if !init.is_local() {
            self.text += "\n# Here: copy each node's directory to its host.\n";
        }
        for (id, host) in (1..).zip(&init.hosts) {
            self.copy(&format!("node-{id}"), &host.host());
        }

        for (id, host) in (1..).zip(&init.hosts) {
            let path = self.go_to(&host.host(), &format!("node-{id}"));
            self.text += &if init.debian {
                format!(
                    "sudo sed -i 's/^NODE=.*/NODE={id}/' /etc/default/escapement\n\
                     sudo systemctl restart escapement\n"
                )
            } else {
                format!(
                    "nohup escapement server --config {path}/cluster.toml --node {id} >> {path}/log 2>&1 &\n"
                )
            };
        }
    }

    fn context(&mut self) {
        let name = &self.init.name;
        let directory = &self.directory;
        // On one machine, users paste all commands at once.
        let pause = if self.init.is_local() { "sleep 2\n" } else { "" };
        let urls: Vec<String> = self.init.urls().iter().map(|url| quoted(Path::new(url))).collect();
        self.text += &format!(
            "\n# Here, once all nodes run:\n{pause}\
             escapement context put {name} {} --ca-file {directory}/tls/ca.pem --token-file {directory}/admin.token --use\n\
             escapement --context {name} cluster status\n",
            urls.join(" ")
        );
    }

    fn agents(&mut self) {
        let init = self.init;
        // A host that got an empty token would refuse the second copy.
        let and = if init.is_local() { "" } else { " &&" };
        for agent in &init.agents {
            self.text += &format!(
                "escapement --context {} agent token --name {agent} > {}/agent-{agent}/agent.token{and}\n",
                init.name, self.directory
            );
            self.copy(&format!("agent-{agent}"), agent);
        }

        for agent in &init.agents {
            let path = self.go_to(agent, &format!("agent-{agent}"));
            self.text += &if init.debian {
                // The package's single node is stopped, but not a node of this cluster on the same host.
                "sudo test -d /etc/escapement/keys || sudo systemctl disable --now escapement\n\
                 sudo systemctl enable --now escapement-agent\n"
                    .into()
            } else {
                format!("nohup escapement agent run --config {path}/agent.toml >> {path}/log 2>&1 &\n")
            };
        }
    }

    fn programs(&mut self) {
        self.text.push('\n');
        if let Some(agent) = self.init.agents.first() {
            let user = if self.init.debian { "nobody" } else { "who started the agent" };
            self.text += &format!(
                "# A task with `hosts: {{names: [{agent}]}}` can now run any shell script there, as the user {user}.\n"
            );
        }
        self.text += "# To run scripts on the nodes, uncomment `process_allow` in each node's cluster.toml, and `process_user` if the\n\
                      # node runs as root. Then restart the node, or send it SIGHUP.\n";
        if !self.init.debian {
            let paths = if self.init.is_local() {
                format!("{0} {0}/node-*", self.directory)
            } else {
                "node-*".into()
            };
            self.text += &format!(
                "# `process_user` must first be able to enter the node's directory and all above it: `chmod o+x {paths}`.\n"
            );
        }
    }

    fn expiry(&mut self) {
        let token_end = system::now().plus(Span(ADMIN_TOKEN_LIFETIME.as_secs() * 1_000)).to_string();
        self.text += &format!(
            "\n# admin.token expires on {token_end:.10}, and the certificates on {}.\n\
             # README.txt says how to renew the token, and how to add a node or an agent.\n",
            self.init.validity.end()
        );
        self.text.extend(self.init.validity.advice().map(|advice| format!("# {advice}\n")));
    }

    fn copy(&mut self, folder: &str, host: &str) {
        if !self.init.is_local() {
            // Unlike scp, `tar -k` refuses to replace a file.
            self.text += &format!("tar -C {} -cf - {folder} | ssh {host} tar -xkof -\n", self.directory);
        }
    }

    /// Begins the steps on a host, and returns the path of its folder there.
    fn go_to(&mut self, host: &str, folder: &str) -> String {
        let is_local = self.init.is_local();
        let path = if is_local { format!("{}/{folder}", self.directory) } else { folder.into() };
        let place = if is_local { "Here".into() } else { format!("On {host}") };
        self.text += &format!("\n# {place}: start {}.\n", folder.replacen('-', " ", 1));

        if self.init.debian {
            let removal = if is_local { String::new() } else { format!(" && rm -r {path}") };
            self.text += &format!("sudo cp -r --backup=numbered {path}/. /etc/escapement/{removal}\n");
        }
        path
    }
}

/// One word for a shell, which no program takes for an option.
fn quoted(path: &Path) -> String {
    let text = path.to_string_lossy();
    let prefix = if text.starts_with('-') { "./" } else { "" };
    if text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_./:".contains(&byte)) {
        format!("{prefix}{text}")
    } else {
        format!("'{prefix}{}'", text.replace('\'', r"'\''"))
    }
}
