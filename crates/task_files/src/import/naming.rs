//! Generates names for cron jobs from the program that does their work.
//!
//! Arguments may hold credentials, so a name only uses file names, host names and subcommands.

use std::collections::{BTreeMap, BTreeSet};

use super::crontab_shell::{base_name, simple_commands};

const NAME_CHARS_MAX: usize = 60;
/// How deeply `sh -c` and its like are followed.
const NESTING_MAX: usize = 4;
const FALLBACK: &str = "job";
/// Commands that only test or prepare something.
const GUARDS: &str = ". : [ [[ case cd exit export false for hash mountpoint on_ac_power pgrep pidof ps read set \
                      source systemd-detect-virt test trap true type ulimit umask unset wait which";
/// Commands that name a job only if it has no other.
const MINOR: &str = "awk cat cut date echo egrep expr grep gzip head logger mkdir ping printf sed sort tail \
                     tee touch tr ts wc xargs";
const INTERPRETERS: &str = "ash bash dash java ksh lua node nodejs perl php php-cgi php-cli pwsh python ruby \
                            Rscript sh tclsh zsh";
/// Programs whose first argument says what they do.
const MULTIPLEXERS: &str = "apt apt-get artisan borg cake composer console docker drush git make manage.py npm \
                            occ podman rails rake rclone restic service systemctl wp yarn yii";

/// A program that runs the command in its arguments.
struct Wrapper {
    programs: &'static str,
    options_with_value: &'static str,
    /// The number of arguments before the command.
    operands: usize,
}

const WRAPPERS: [Wrapper; 9] = [
    Wrapper {
        programs: "busybox chronic command cronic exec nocache nohup run-one setsid",
        options_with_value: "",
        operands: 0,
    },
    Wrapper { programs: "nice ionice stdbuf", options_with_value: "-n -c -i -o -e --class", operands: 0 },
    Wrapper { programs: "env time", options_with_value: "-u -C -f -o", operands: 0 },
    Wrapper { programs: "sudo doas runuser systemd-cat", options_with_value: "-u -g -t -p", operands: 0 },
    Wrapper { programs: "flock", options_with_value: "-w -E --wait --timeout", operands: 1 },
    Wrapper { programs: "timeout", options_with_value: "-k -s --kill-after --signal", operands: 1 },
    Wrapper { programs: "su", options_with_value: "-s --shell", operands: 1 },
    Wrapper { programs: "chroot chrt envdir setlock setuidgid taskset", options_with_value: "", operands: 1 },
    // The operand is `exec` or `run`.
    Wrapper { programs: "bundle pipenv poetry uv", options_with_value: "", operands: 1 },
];

fn is_among(word: &str, list: &str) -> bool {
    list.split_whitespace().any(|listed| listed == word)
}

/// The preferred name of a job.
#[derive(Clone, Debug)]
pub(super) struct JobName {
    base: String,
    /// Added if another job has the same base.
    subcommand: Option<String>,
}

impl JobName {
    pub(super) fn exact(name: &str) -> Self {
        Self::new(name).unwrap_or_else(|| Self { base: FALLBACK.to_owned(), subcommand: None })
    }

    pub(super) fn of_command(line: &str) -> Self {
        name_of_line(line, 0).unwrap_or_else(|| Self::exact(FALLBACK))
    }

    fn new(text: &str) -> Option<Self> {
        let allowed = text.chars().filter(|char| char.is_alphanumeric() || "-_.:".contains(*char));
        let name: String =
            allowed.map(|char| if char == ':' { '-' } else { char }).take(NAME_CHARS_MAX).collect();
        let base = name.trim_matches(['.', '-']).to_owned();
        (!base.is_empty()).then_some(Self { base, subcommand: None })
    }

    /// Puts the name of the job's file in `cron.d` in front, unless the two names resemble each other.
    pub(super) fn qualify(&mut self, file: &str) {
        let package = file.split(['-', '_']).next().unwrap_or(file);
        let package = package.trim_end_matches(|char: char| char.is_ascii_digit());
        if self.base == FALLBACK {
            self.base = Self::exact(file).base;
        } else if package.is_empty() || !self.base.starts_with(package) {
            self.base = Self::exact(&format!("{file}-{}", self.base)).base;
        }
    }

    /// Returns a unique name for each job.
    pub(super) fn distinguish(names: &[&Self]) -> Vec<String> {
        let mut variants: BTreeMap<&str, BTreeSet<&Option<String>>> = BTreeMap::new();
        for name in names {
            variants.entry(&name.base).or_default().insert(&name.subcommand);
        }
        let mut unique = UniqueNames::default();
        let name = |name: &&Self| match &name.subcommand {
            Some(subcommand) if variants[name.base.as_str()].len() > 1 => {
                unique.take(&format!("{}-{subcommand}", name.base))
            }
            _ => unique.take(&name.base),
        };
        names.iter().map(name).collect()
    }
}

fn name_of_line(line: &str, depth: usize) -> Option<JobName> {
    if depth > NESTING_MAX {
        return None;
    }
    let commands = simple_commands(line);
    let names = commands.iter().filter_map(|command| name_of_words(command, depth));
    let is_minor = |name: &str| is_among(name, MINOR) || is_among(name, INTERPRETERS);
    names.min_by_key(|name| (name.base == "sleep", is_minor(&name.base)))
}

fn name_of_words(mut words: &[String], depth: usize) -> Option<JobName> {
    loop {
        let (first, arguments) = words.split_first()?;
        let program = base_name(first);
        let is_assignment = first.split_once('=').is_some_and(|(name, _)| !name.contains('/'));
        let is_lookup = program == "command" && arguments.first().is_some_and(|option| option == "-v");
        if is_assignment {
            words = arguments;
        } else if is_lookup || is_among(program, GUARDS) {
            return None;
        } else if let Some(wrapper) = WRAPPERS.iter().find(|wrapper| is_among(program, wrapper.programs)) {
            words = skip_options(arguments, wrapper.options_with_value);
            if words.first().is_none_or(|word| word != "-c") {
                words = skip_options(words.get(wrapper.operands..)?, wrapper.options_with_value);
            }
            if let [option, line, ..] = words
                && option == "-c"
            {
                return name_of_line(line, depth + 1);
            }
        } else {
            let unversioned = program.trim_end_matches(|char: char| char.is_ascii_digit() || char == '.');
            if !is_among(unversioned, INTERPRETERS) {
                return name_of_program(program, arguments);
            }
            let is_shell = unversioned.ends_with("sh");
            let is_inline = |word: &String| match unversioned {
                _ if is_shell => word.starts_with('-') && !word.starts_with("--") && word.ends_with('c'),
                "python" => word == "-c",
                "php" => word == "-r",
                _ => matches!(word.as_str(), "-e" | "-E"),
            };
            let mut options = arguments.iter().take_while(|word| word.starts_with('-'));
            match options.position(is_inline) {
                Some(index) if is_shell => return name_of_line(arguments.get(index + 1)?, depth + 1),
                Some(_) => return JobName::new(unversioned),
                None => {}
            }
            words = skip_options(arguments, "-c -d -cp -classpath -I -W -o");
            if words.is_empty() {
                return JobName::new(unversioned);
            }
        }
    }
}

/// Stops at `-c`, which introduces a command line, unless that is among `options_with_value`.
fn skip_options<'a>(mut words: &'a [String], options_with_value: &str) -> &'a [String] {
    while let Some(option) = words.first().filter(|word| word.starts_with('-')) {
        let has_value = is_among(option, options_with_value);
        if option == "-c" && !has_value {
            break;
        }
        words = words.get(1 + usize::from(has_value)..).unwrap_or_default();
    }
    words
}

fn name_of_program(program: &str, arguments: &[String]) -> Option<JobName> {
    let is_subcommand = |word: &&String| {
        word.starts_with(|first: char| first.is_ascii_lowercase())
            && word.chars().all(|char| char.is_ascii_lowercase() || "-_:".contains(char))
    };
    let subcommand = arguments.first().filter(is_subcommand).filter(|_| !is_among(program, MINOR));
    let detail = match program {
        "curl" | "wget" => arguments.iter().find_map(|word| host(word)),
        "run-parts" => arguments.last().map(|directory| base_name(directory)),
        "find" => arguments.first().map(|directory| base_name(directory)).filter(|name| !name.contains('$')),
        "npm" | "pnpm" | "yarn" | "composer" if subcommand.is_some_and(|word| word.starts_with("run")) => {
            arguments.iter().skip(1).find(is_subcommand).or(subcommand).map(String::as_str)
        }
        _ if is_among(program, MULTIPLEXERS) => subcommand.map(String::as_str),
        _ => None,
    };
    if let Some(detail) = detail {
        return JobName::new(&format!("{program}-{detail}"));
    }
    let program = if program.starts_with('$') { program.to_lowercase() } else { program.to_owned() };
    let subcommand = subcommand.and_then(|word| JobName::new(word)).map(|name| name.base);
    Some(JobName { subcommand, ..JobName::new(&program)? })
}

fn host(url: &str) -> Option<&str> {
    let rest = url.strip_prefix("https://").or_else(|| url.strip_prefix("http://"))?;
    rest.split(['/', '?', '#']).next()?.rsplit('@').next()?.split(':').next()
}

/// Hands out names, with a number after those that are taken.
#[derive(Debug, Default)]
pub(super) struct UniqueNames {
    taken: BTreeSet<String>,
    last_numbers: BTreeMap<String, usize>,
}

impl UniqueNames {
    pub(super) fn besides<'a>(taken: impl IntoIterator<Item = &'a str>) -> Self {
        Self { taken: taken.into_iter().map(str::to_owned).collect(), last_numbers: BTreeMap::new() }
    }

    pub(super) fn take(&mut self, wanted: &str) -> String {
        let mut name = wanted.to_owned();
        while !self.taken.insert(name.clone()) {
            let number = self.last_numbers.entry(stem(wanted).to_owned()).or_insert(1);
            *number += 1;
            name = format!("{}-{number}", stem(wanted));
        }
        name
    }
}

/// Strips the numeric suffix that disambiguates equal names.
pub(super) fn stem(name: &str) -> &str {
    let numbered =
        name.rsplit_once('-').filter(|(stem, number)| !stem.is_empty() && number.parse::<u32>().is_ok());
    numbered.map_or(name, |(stem, _)| stem)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_named_after_the_program_that_does_the_work() {
        for (command, expected) in [
            ("cd / && run-parts --report /etc/cron.hourly", "run-parts-cron.hourly"),
            ("(cd /srv || exit; A=1 ./sync.sh) > log 2>&1", "sync.sh"),
            ("/usr/bin/backup --all | mail x", "backup"),
            ("test -x /opt/rotate && /opt/rotate", "rotate"),
            ("if [ -x /opt/a ]; then nice -n 10 ionice -c 3 /opt/prune; fi", "prune"),
            ("command -v collect > /dev/null && collect 1", "collect"),
            ("perl -e 'sleep 9' && renew -q", "renew"),
            (". $HOME/.profile; /bin/echo hi", "echo"),
            ("dir=$(cat /a | tail -1); date; tidy \"$dir\"", "tidy"),
            ("flock -w 5 /run/a.lock timeout -k 1 5m env A=b python3.11 -u /opt/invoice.py", "invoice.py"),
            ("flock -n /run/a.lock -c 'cd /a && bash -lc \"./report\"'", "report"),
            ("su - app -c '/opt/mailer'", "mailer"),
            ("sudo -u app php -d a=b artisan schedule:run", "artisan-schedule-run"),
            ("bundle exec rake db:sweep", "rake-db-sweep"),
            ("java -Xmx1g -jar /opt/billing.jar", "billing.jar"),
            ("curl -fsS https://me:secret@example.com:8443/token?key=1", "curl-example.com"),
            ("cd /x && npm run build", "npm-build"),
            ("$BACKUP --all", "backup"),
            ("sleep 5; echo a", "echo"),
            ("/bin/sleep 60", "sleep"),
            ("cd /tmp", "job"),
            ("..", "job"),
        ] {
            assert_eq!(JobName::of_command(command).base, expected, "{command}");
        }
    }

    #[test]
    fn equal_names_are_distinguished_by_subcommand_and_then_by_number() {
        let names =
            ["lists notify", "lists digests", "sync all", "sync all", "sync-2"].map(JobName::of_command);
        assert_eq!(
            JobName::distinguish(&names.each_ref()),
            ["lists-notify", "lists-digests", "sync", "sync-2", "sync-3"]
        );
    }
}
