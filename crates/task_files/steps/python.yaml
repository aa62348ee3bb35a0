description: |
  Creates a virtual environment for Python in the workspace.
  Give the task `path: [.venv/bin]`, so that later steps use it. Name an index in `env`, with `PIP_INDEX_URL` or `UV_DEFAULT_INDEX`. Either applies on every host.
  The step installs with `uv` if the host has it, unless the index is in pip's variables or only in `pip.conf`, which uv does not read. Otherwise it uses `pip`.
  With pip, there can be only one index, because pip takes the highest version of any. The step then fails at an extra index, wherever it is named, and if the variables of the two disagree.
  It also fails if a file of uv names an index: `uv.toml` or `pyproject.toml` of the project, or `uv.toml` of the user or the host. `UV_NO_CONFIG=1` ignores those files.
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

  # uv reads none of pip's settings, and a package that it misses in a private index would come from the public one.
  pip_variables=${PIP_INDEX_URL-}${PIP_EXTRA_INDEX_URL-}${PIP_FIND_LINKS-}${PIP_NO_INDEX-}
  uv_variables=${UV_DEFAULT_INDEX-}${UV_INDEX_URL-}${UV_INDEX-}${UV_EXTRA_INDEX_URL-}
  IFS=: read -ra shared <<<"${XDG_CONFIG_DIRS-/etc/xdg}"
  uv_files=("${XDG_CONFIG_HOME-$HOME/.config}/uv/uv.toml" "${shared[@]/%//uv/uv.toml}" /etc/uv/uv.toml)
  folder=$PWD
  while [ -n "$folder" ]; do
    uv_files+=("$folder/uv.toml" "$folder/pyproject.toml")
    folder=${folder%/*}
  done
  case ${UV_NO_CONFIG-} in 1 | true) uv_files=(/dev/null) ;; esac
  [ -z "${UV_CONFIG_FILE-}" ] || uv_files=("$UV_CONFIG_FILE")
  uv_file=$(grep -Els '^[[:space:]]*(\[\[ *(tool\.uv\.)?index *\]\]|([a-z]+\.)*((extra-)?index(-url)?|find-links|no-index) *=)' \
    "${uv_files[@]}") || true
  pip_files=(/etc/pip.conf "${shared[@]/%//pip/pip.conf}" ~/.pip/pip.conf "${XDG_CONFIG_HOME-$HOME/.config}/pip/pip.conf"
    "$INPUT_DIRECTORY/pip.conf" "${PIP_CONFIG_FILE-/dev/null}")
  [ "${PIP_CONFIG_FILE-}" != /dev/null ] || pip_files=(/dev/null)

  # Prints a requirements file and the files that it includes, to the depth $2, and "unread" for a URL or a missing file.
  requirements() {
    [[ -f $1 && $2 -gt 0 ]] || { echo "unread $1"; return; }
    text=$(tr -d '\r' <"$1")
    printf '%s\n' "$text"
    printf '%s\n' "$text" | sed -En 's/^[[:space:]]*(-[rc]|--requirement|--constraint)[=[:space:]]*([^[:space:]]+).*/\2/p' |
      while read -r file; do
        [[ $file == /* || $file == *://* ]] || file=$(dirname "$1")/$file
        requirements "$file" $(($2 - 1))
      done
  }
  listed=
  [ -z "$INPUT_REQUIREMENTS" ] || listed=$(requirements "$INPUT_REQUIREMENTS" 10)
  # The index of a requirements file overrides the settings in pip, but not in uv.
  [ -z "$uv_variables$uv_file" ] || pip_variables+=$(grep -E '^[[:space:]]*(-i|--index-url)' <<<"$listed" || true)

  installer=uv
  if ! command -v uv >/dev/null || [ -n "$pip_variables" ]; then
    installer=pip
  elif [ -z "$uv_variables$uv_file" ] && grep -Eiqs '^[^#;]*(index.url|find.links|no.index)' "${pip_files[@]}"; then
    installer=pip
  fi

  # Gives pip's variable $1 the value of uv's variable $2.
  translate() {
    [ -n "${!2-}" ] || return 0
    [ "${!1:-${!2}}" = "${!2}" ] || fail "$1 and $2 differ; set only one of them"
    export "$1=${!2}"
  }
  if [ "$installer" = pip ] && [ ${#wanted[@]} -gt 1 ]; then
    # uv prefers a further index, whereas pip takes the highest version of any, which may be a stranger's.
    remedy="install uv and name the indexes only in uv's settings, or name a single index in PIP_INDEX_URL"
    extra='pip may take a private name from the public index if there is an extra index, as in'
    for variable in UV_INDEX UV_EXTRA_INDEX_URL PIP_EXTRA_INDEX_URL; do
      [ -z "${!variable-}" ] || fail "$extra $variable; $remedy"
    done
    file=$(grep -Eils '^[^#;]*extra.index.url' "${pip_files[@]}") || true
    [ -z "$file" ] || fail "$extra ${file%%$'\n'*}; $remedy and set PIP_CONFIG_FILE=/dev/null"
    ! grep -Eq '^([^#]*[[:space:]])?--extra' <<<"$listed" || fail "$extra $INPUT_REQUIREMENTS; $remedy"
    file=$(sed -n 's/^unread //p' <<<"$listed")
    [ -z "$file" ] || fail "there is no file ${file%%$'\n'*}; with pip, requirements must be local, so that their indexes can be checked"
    [ -z "$uv_file" ] || fail "pip cannot follow the index in ${uv_file%%$'\n'*}; $remedy and set UV_NO_CONFIG=1"
    translate PIP_INDEX_URL UV_DEFAULT_INDEX
    translate PIP_INDEX_URL UV_INDEX_URL
    [ -z "${UV_FIND_LINKS-}" ] || UV_FIND_LINKS=${UV_FIND_LINKS//,/ }
    translate PIP_FIND_LINKS UV_FIND_LINKS
    case ${UV_OFFLINE-} in 1 | true) export PIP_NO_INDEX=1 ;; esac
  fi

  needs_package='on Debian and Ubuntu it needs the package python3-venv'
  if command -v uv >/dev/null; then
    # A host's home directory may be the step's own, which is removed.
    export UV_PYTHON_DOWNLOADS=${UV_PYTHON_DOWNLOADS-never}
    uv venv --allow-existing --no-project --python "$INPUT_PYTHON" -- "$INPUT_DIRECTORY"
  else
    command -v "$INPUT_PYTHON" >/dev/null || fail "neither uv nor $INPUT_PYTHON is on the PATH of this host"
    "$INPUT_PYTHON" -m venv -- "$INPUT_DIRECTORY" || fail "$INPUT_PYTHON cannot create an environment; $needs_package"
  fi

  python=$INPUT_DIRECTORY/bin/python
  if [ ${#wanted[@]} = 1 ]; then
    exit 0
  elif [ "$installer" = uv ]; then
    uv pip install --python "$python" "${wanted[@]}"
  else
    [ -e "$INPUT_DIRECTORY/bin/pip" ] || "$python" -m ensurepip --default-pip >/dev/null ||
      fail "only pip reads the settings for the index, but $INPUT_PYTHON has no pip; $needs_package, or use UV_DEFAULT_INDEX instead"
    "$python" -m pip install --disable-pip-version-check --progress-bar off "${wanted[@]}"
  fi
