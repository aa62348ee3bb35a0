description: |
  Creates a virtual environment for Python in the workspace.
  Give the task `path: [.venv/bin]`, so that later steps use it. The step uses `uv` if the host has it, and otherwise `venv` and `pip`.
  Both read their usual variables from `env`, such as `UV_INDEX_URL` and `PIP_INDEX_URL`.
inputs:
  packages: {type: array, default: [], literal: true, description: "What to install, such as `requests==2.32.3` or `.`"}
  requirements: {type: string, default: "", literal: true, description: The path of a requirements file}
  python: {type: string, default: python3, literal: true, description: "The interpreter, such as `python3.12`"}
  directory: {type: string, default: .venv, literal: true, description: Where to create the environment}
script: |
  fail() { printf 'python: %s\n' "$1" >&2; exit 1; }

  [ -n "${ESCAPEMENT_WORKSPACE-}" ] || fail 'later steps would not see the environment; give the task "workspace: true"'
  wanted=()
  [ -z "$INPUT_REQUIREMENTS" ] || wanted+=(--requirement "$INPUT_REQUIREMENTS")
  wanted+=(--)
  for index in $INPUT_PACKAGES; do
    variable=INPUT_PACKAGES__$index
    wanted+=("${!variable}")
  done

  if command -v uv >/dev/null; then
    # A host's home directory may be the step's own, which is removed.
    export UV_PYTHON_DOWNLOADS=${UV_PYTHON_DOWNLOADS-never}
    uv venv --allow-existing --no-project --python "$INPUT_PYTHON" -- "$INPUT_DIRECTORY"
    install=(uv pip install --python "$INPUT_DIRECTORY/bin/python")
  else
    command -v "$INPUT_PYTHON" >/dev/null || fail "neither uv nor $INPUT_PYTHON is on the PATH of this host"
    "$INPUT_PYTHON" -m venv -- "$INPUT_DIRECTORY" ||
      fail "$INPUT_PYTHON cannot create an environment; on Debian and Ubuntu it needs the package python3-venv"
    install=("$INPUT_DIRECTORY/bin/python" -m pip install --disable-pip-version-check --progress-bar off)
  fi
  if [ ${#wanted[@]} -gt 1 ]; then
    "${install[@]}" "${wanted[@]}"
  fi
