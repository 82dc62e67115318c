#!/usr/bin/env bash
# Creates the tag that publishes the Go SDK of HEAD, and prints its name: tag-go-module.sh github.com/OWNER/NAME v1.2.3
#
# `go get` needs a module that is named after its address. Programs that import example.com/campanile with a `replace` need
# deploy/sdk/go to keep that name. So the tag has a commit of its own, which is on no branch and has the renamed module.
# Changes neither the work tree nor the index, and pushes nothing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
if [[ $# != 2 || ! $1 =~ ^github\.com(/[A-Za-z0-9._-]+){2}$ || ! $2 =~ ^v[01]\.[0-9]+\.[0-9]+(-[0-9A-Za-z.-]+)?$ ]]; then
  echo "usage: tag-go-module.sh github.com/OWNER/NAME v1.2.3 (from v2 on, Go needs another module path)" >&2
  exit 2
fi
folder=deploy/sdk/go
module=$1/$folder tag=$folder/$2

work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
export GIT_INDEX_FILE=$work/index
git read-tree HEAD
# GitHub does not let the token of a workflow push other workflows.
git rm --quiet --cached -r --force --ignore-unmatch .github
git grep --cached -l -F example.com/campanile -- "$folder/*.go" "$folder/go.mod" >"$work/files"
while read -r file; do
  blob=$(git show "HEAD:$file" | sed "s|example\.com/campanile|$module|g" | git hash-object -w --stdin)
  git update-index --cacheinfo "100644,$blob,$file"
done <"$work/files"

# With the committer and the date of HEAD, a second run creates the same commit.
for role in AUTHOR COMMITTER; do
  export "GIT_${role}_NAME=$(git log -1 --format=%cn)" "GIT_${role}_EMAIL=$(git log -1 --format=%ce)" \
    "GIT_${role}_DATE=$(git log -1 --format=%cI)"
done
commit=$(git commit-tree --no-gpg-sign -m "Publish the Go SDK of $(git rev-parse HEAD) as $module" "$(git write-tree)")
existing=$(git rev-parse --quiet --verify "refs/tags/$tag" || true)
if [[ -n $existing && $existing != "$commit" ]]; then
  echo "error: the tag $tag has other content, and Go never reloads a version; release a new one" >&2
  exit 1
fi
git update-ref "refs/tags/$tag" "$commit"
echo "$tag"
