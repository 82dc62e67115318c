#!/usr/bin/env bash
# Builds a frozen program of a format version with the SDK of a source tree. The result is the executable FOLDER/program.
# It first prints the line `sdk PATH` with a file of the SDK that it has loaded, so that its caller can check the tree.
#
#   build-program.sh VERSION python|go|typescript TREE FOLDER
set -euo pipefail
programs=$(cd "$(dirname "${BASH_SOURCE[0]}")/v$1/programs" && pwd)
language=$2
sdk=$(cd "$3/deploy/sdk/$language" && pwd)
mkdir -p "$4"
cd "$4"

# Writes `program`, which runs this command with its own arguments.
launcher() {
  printf '#!/usr/bin/env bash\nexec %s"$@"\n' "$(printf '%q ' "$@")" >program
  chmod +x program
}

case $language in
python)
  cp "$programs/program.py" .
  cat >main.py <<'END'
import runpy

import campanile

print("sdk", campanile.__file__, flush=True)
runpy.run_module("program", run_name="__main__")
END
  launcher env "PYTHONPATH=$sdk/src" python3 -B "$PWD/main.py"
  ;;
go)
  cp "$programs/program.go" .
  cat >sdk.go <<'END'
package main

import (
	"fmt"
	"reflect"
	"runtime"

	"example.com/campanile"
)

func init() {
	address := reflect.ValueOf(campanile.Permanent).Pointer()
	file, _ := runtime.FuncForPC(address).FileLine(address)
	fmt.Println("sdk", file)
}
END
  printf 'module program\ngo 1.22\nrequire example.com/campanile v0.0.0\nreplace example.com/campanile => "%s"\n' "$sdk" >go.mod
  go build -buildvcs=false -trimpath=false -o program
  ;;
typescript)
  stamp=$sdk/node_modules/.built
  if [[ ! -d $sdk/dist || ! -f $stamp || -n $(find "$sdk/src" "$sdk"/*.json -newer "$stamp") ]]; then
    (cd "$sdk" && { test node_modules/.package-lock.json -nt package-lock.json || npm ci; } && npm run --silent build)
    touch "$stamp"
  fi
  # A program belongs to the nearest package above it, and finds that one by its name before it looks in node_modules.
  # The package at the top of the repository has the name of the SDK.
  echo '{ "name": "program", "private": true }' >package.json
  mkdir -p node_modules
  ln -sfn "$sdk" node_modules/campanile
  cp "$programs/program.mts" .
  "$sdk/node_modules/.bin/tsc" --strict --skipLibCheck --target es2022 --module nodenext \
    --typeRoots "$sdk/node_modules/@types" --types node program.mts
  cat >main.mjs <<'END'
import { fileURLToPath } from "node:url";
console.log("sdk", fileURLToPath(import.meta.resolve("campanile")));
await import("./program.mjs");
END
  launcher node "$PWD/main.mjs"
  ;;
esac
