# Sourced by `check` and `generate`. Enters a temporary copy of the package that has the locked tools.
[ $# = 1 ] && [ -x "$1" ] || { echo "usage: $0 BINARY" >&2; exit 2; }
ESCAPEMENT_BINARY=$(realpath "$1")
package=$(realpath "$(dirname "$0")")
scratch=$(mktemp -d)
trap 'wait; rm -rf "$scratch"' EXIT
tar -C "$package" --exclude node_modules --exclude dist -c . | tar -C "$scratch" -x
cd "$scratch"
npm ci --include=dev --ignore-scripts --prefer-offline --no-audit --no-fund --loglevel error
mkdir tmp
export ESCAPEMENT_BINARY TMPDIR=$scratch/tmp PATH=$scratch/node_modules/.bin:$PATH
