//! The shells, interpreters and wrappers that are recognised, and the options that they are known to have.
//!
//! An option that is missing here costs a refusal, never an injection. So an option that changes how later words are
//! read, such as `env -S` or `sudo -s`, is left out.

/// What a program does with the words after its options.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProgramKind {
    /// Runs its first operand, as a script or, with `-c`, as code.
    Shell,
    /// Runs the last of this many operands, unless an option gave it code.
    Interpreter(usize),
    /// Starts the program that follows this many operands.
    Wrapper(usize),
    /// Starts a program, with arguments from standard input.
    Xargs,
    /// Starts the program that follows `run` or `exec`, options, and an image or a container.
    ContainerEngine,
    /// Starts the program that follows `--`.
    Kubectl,
    /// Reads an option in any word that is not the argument of a test, and starts programs.
    Find,
    /// Joins the words after a host into a line for a shell.
    Ssh,
    /// Any word can be code, and standard input is data.
    CodeInArguments,
    /// Any word can be code, and so can standard input.
    CodeAnywhere,
}

/// The syntax of some programs. Lists are separated by spaces, and in a list of options `:abc` stands for `-a -b -c`.
#[derive(Debug)]
pub(super) struct Program {
    pub(super) kind: ProgramKind,
    /// Without directory and version.
    names: &'static str,
    /// Options without an argument.
    pub(super) flags: &'static str,
    /// Options with an argument.
    pub(super) valued: &'static str,
    /// Options whose argument is the code, so that no operand is.
    pub(super) code: &'static str,
    /// Words and options after which any argument can be code.
    pub(super) unsafe_words: &'static str,
}

impl Program {
    const fn new(kind: ProgramKind, names: &'static str, flags: &'static str, valued: &'static str) -> Self {
        Self { kind, names, flags, valued, code: "", unsafe_words: "" }
    }

    const fn code(self, code: &'static str) -> Self {
        Self { code, ..self }
    }

    const fn unsafe_after(self, unsafe_words: &'static str) -> Self {
        Self { unsafe_words, ..self }
    }

    /// The program that a path names.
    pub(super) fn find(path: &str) -> Option<&'static Self> {
        let name = name_of(path);
        PROGRAMS.iter().find(|program| program.names.split(' ').any(|known| known == name))
    }
}

/// A program's name without its directory and version.
pub(super) fn name_of(path: &str) -> &str {
    let name = path.rsplit('/').next().unwrap_or(path);
    name.trim_end_matches(|character: char| character.is_ascii_digit() || character == '.')
}

/// Whether a list of a [`Program`] has a word.
pub(super) fn lists(list: &str, word: &str) -> bool {
    let letter = word.strip_prefix('-').filter(|letter| letter.len() == 1);
    list.split_whitespace().any(|entry| match entry.strip_prefix(':') {
        Some(letters) => letter.is_some_and(|letter| letters.contains(letter)),
        None => entry == word,
    })
}

use ProgramKind::{
    CodeAnywhere, CodeInArguments, ContainerEngine, Find, Interpreter, Kubectl, Shell, Ssh, Wrapper, Xargs,
};

#[rustfmt::skip]
static PROGRAMS: &[Program] = &[
    Program::new(Shell, "sh bash rbash dash ash hush ksh mksh zsh yash posh",
        ":abcefhlmnprsuvxBCEHP --login --noprofile --norc --posix --restricted --verbose", ":oO --rcfile --init-file"),
    Program::new(Interpreter(1), "fish csh tcsh", ":eflnvx --login --no-config", "").code(":c --command"),
    Program::new(Interpreter(1), "python pypy", ":bBEIOPqsSuv", ":WX").code(":cm")
        .unsafe_after("timeit runpy pdb cProfile profile trace code doctest"),
    // With `-n` and its relatives, Perl opens its arguments in a way that runs `command|`.
    Program::new(Interpreter(1), "perl", ":acflnptTwWX01234567", ":IMmF").code(":eE").unsafe_after(":anpF"),
    Program::new(Interpreter(1), "ruby jruby", ":adlnpvw --disable-gems --yjit", ":CEIr").code(":e"),
    Program::new(Interpreter(1), "node nodejs tsx ts-node",
        "--enable-source-maps --experimental-strip-types --no-deprecation --no-warnings --trace-warnings",
        ":r --require --import --env-file").code(":ep --eval --print").unsafe_after("inspect"),
    Program::new(Interpreter(2), "deno bun",
        ":Aq --allow-all --allow-env --allow-net --allow-read --allow-run --allow-write", "").unsafe_after("eval exec task test x"),
    Program::new(Interpreter(1), "php", ":nq", ":cd").code(":fr"),
    Program::new(Interpreter(1), "awk gawk mawk nawk", "--posix", ":Fv").code(":f"),
    Program::new(Interpreter(1), "pwsh", "-File -NoLogo -NonInteractive -NoProfile", "-ExecutionPolicy"),
    Program::new(Interpreter(1), "java", "-ea -jar -server", ":DX -classpath -cp --add-opens --class-path"),
    Program::new(Interpreter(1), "lua luajit tclsh expect Rscript julia groovy guile osascript", "--vanilla", ""),
    Program::new(Wrapper(0), "env", ":iv - --ignore-environment", ":Cu --chdir --unset").unsafe_after("--split-string"),
    Program::new(Wrapper(0), "sudo doas", ":AbEHknPS --non-interactive --preserve-env --set-home", ":CDgpu --chdir --group --user"),
    Program::new(Wrapper(0), "nice", ":0123456789", ":n --adjustment"),
    Program::new(Wrapper(0), "ionice", ":t", ":cn --class --classdata"),
    Program::new(Wrapper(0), "setsid", ":cfw --fork --wait", ""),
    Program::new(Wrapper(0), "stdbuf", "", ":eio"),
    Program::new(Wrapper(0), "time", ":apv --verbose", ":fo --format --output"),
    Program::new(Wrapper(0), "nohup busybox toybox chronic tini dumb-init eatmydata fakeroot firejail ltrace nsenter numactl \
        prlimit setpriv strace systemd-cat systemd-inhibit systemd-run torsocks unbuffer unshare valgrind xvfb-run npx uvx", "", ""),
    Program::new(Wrapper(1), "timeout", ":v --foreground --preserve-status --verbose", ":ks --kill-after --signal"),
    Program::new(Wrapper(1), "flock", ":Fnosux --close --exclusive --nonblock --shared", ":Ew --conflict-exit-code --timeout --wait")
        .unsafe_after("--command"),
    Program::new(Wrapper(1), "taskset chrt", ":abcfior --cpu-list", ""),
    Program::new(Wrapper(1), "chroot gosu su-exec setuidgid", "", ""),
    Program::new(Xargs, "xargs", ":0rtx --no-run-if-empty --null", ":dLnPs").unsafe_after("--replace"),
    Program::new(ContainerEngine, "docker podman nerdctl docker-compose", ":diTt --detach --init --interactive --read-only --rm --tty",
        ":elmpuvw --cpus --env --env-file --label --memory --mount --name --network --platform --pull --user --volume --workdir")
        .unsafe_after("--entrypoint"),
    Program::new(Find, "find", "", "-amin -atime -cmin -ctime -group -iname -ipath -iregex -maxdepth -mindepth -mmin -mtime -name -newer \
        -newermt -path -perm -regex -size -type -user"),
    // Its options can name programs, and its first operand chooses one.
    Program::new(Interpreter(1), "git", "--bare --no-pager", ":Cc --git-dir --work-tree"),
    Program::new(Kubectl, "kubectl oc", "", ""),
    Program::new(Ssh, "ssh", ":46AaCfKkNnqTtvXxY", ":BbcDEeFIiJLlmOopRSw"),
    Program::new(CodeInArguments, "sed make gmake", "", ""),
    // A command that begins with `-c` is for a container's entry point, which is then a shell or an interpreter.
    Program::new(CodeAnywhere, "su sg runuser script watch at batch parallel powershell sqlite gdb ed ex vi vim emacs -c", "", ""),
];
