#!/usr/bin/env bash
# Builds a frozen program with the SDK of a source tree. The result is the executable FOLDER/program.
#
#   build-program.sh python|go|typescript TREE FOLDER
set -euo pipefail
programs=$(cd "$(dirname "${BASH_SOURCE[0]}")/v4/programs" && pwd)
language=$1
sdk=$(cd "$2/deploy/sdk/$language" && pwd)
mkdir -p "$3"
cd "$3"

# Writes `program`, which runs this command with its own arguments.
launcher() {
  printf '#!/usr/bin/env bash\nexec %s"$@"\n' "$(printf '%q ' "$@")" >program
  chmod +x program
}

case $language in
python)
  launcher env "PYTHONPATH=$sdk/src" python3 -B "$programs/program.py"
  ;;
go)
  cp "$programs/program.go" .
  printf 'module program\ngo 1.22\nrequire example.com/campanile v0.0.0\nreplace example.com/campanile => "%s"\n' "$sdk" >go.mod
  go build -buildvcs=false -o program
  ;;
typescript)
  (cd "$sdk" && { test node_modules/.package-lock.json -nt package-lock.json || npm ci; } && npm run --silent build)
  mkdir -p node_modules
  ln -sfn "$sdk" node_modules/campanile
  cp "$programs/program.mts" .
  "$sdk/node_modules/.bin/tsc" --strict --skipLibCheck --target es2022 --module nodenext \
    --typeRoots "$sdk/node_modules/@types" --types node program.mts
  launcher node "$PWD/program.mjs"
  ;;
esac
