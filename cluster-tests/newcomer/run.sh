#!/usr/bin/env bash
# Does what a new user does in the first days, on this machine: twelve tasks, with documented commands only.
#
#     run.sh PATH_OF_CAMPANILE
#
# Each task checks its results, and prints the number of its commands and its time. The tasks can use no programs
# besides `campanile` and TOOLS, because PATH contains nothing else. Jobs have the usual PATH.
set -euo pipefail
shopt -s inherit_errexit

TOOLS="cat curl diff grep mkdir rm sleep"
program=$(realpath "$1")
here=$(dirname "$(realpath "$0")")
work=$(mktemp -d)
processes=()

finish() {
    kill -9 "${processes[@]}" || true
    wait
    rm -rf "$work"
} 2> /dev/null
trap finish EXIT
trap 'exit 1' INT TERM

cd "$work"
mkdir tools
for tool in $TOOLS; do ln -s "$(command -v "$tool")" tools/; done
usual_path=$PATH PATH=$work/tools
unset "${!CAMPANILE_@}"
export XDG_CONFIG_HOME=$work/config

# Runs a command of the program, and counts it.
campanile() {
    echo "$*" >> commands
    "$program" "$@"
}

# Starts a node or a worker in the background. `$!` is its process id.
start() { # LOG ARGUMENTS…
    echo "${*:2}" >> commands
    PATH=$usual_path "$program" "${@:2}" >> "$1" 2>&1 &
    processes+=($!)
}

crash() { # PROCESS
    kill -9 "$1"
    wait "$1" || true
} 2> /dev/null

# Repeats a command of the program until its output has a text. The text can have `*`.
see() { # TEXT ARGUMENTS…
    echo "${*:2}" >> commands
    eventually prints "$@"
}

prints() { # TEXT ARGUMENTS…
    "$program" "${@:2}" > output 2>&1 || true
    [[ $(< output) == *$1* ]]
}

# Repeats a command until it succeeds, for at most a minute.
eventually() {
    local end=$((SECONDS + 60))
    until "$@"; do
        ((SECONDS < end)) || fail "$*"
        sleep 0.3
    done
}

# Expects an exit code. The output is in the file `output`.
exits() { # CODE COMMAND…
    local code=0
    "${@:2}" > output 2>&1 || code=$?
    [[ $code == "$1" ]] || fail "exit code $code instead of $1: ${*:2}"
}

# Expects a number of lines with a pattern.
lines() { # NUMBER PATTERN FILE
    [[ $(grep -c -- "$2" "$3") == "$1" ]] || fail "$3 does not have $1 lines with $2: $(< "$3")"
}

fail() {
    echo "task $number failed: $*"
    echo "last output: $(< output)"
    kill $$
    exit 1
} >&2

# Ends the current task, and starts the next one.
number=0
task() { # TITLE
    if ((number > 0)); then
        printf '%2d  %-56s  %8d  %3d s\n' $number "$title" "$(grep -c . commands)" $((SECONDS - begun))
    fi
    : > commands
    title=$1 begun=$SECONDS number=$((number + 1))
}

# Does what a user does in a browser during `campanile login`.
confirm_sign_in() { # URL USER
    local browse=(curl -fsSL --cookie cookies --cookie-jar cookies --output page --write-out '%{url_effective}') form
    "${browse[@]}" "$1" > output
    [[ $(< page) =~ name=\"xsrf\"\ value=\"([^\"]*) ]]
    form=$("${browse[@]}" "${1%\?*}" --data "${1#*\?}&confirm=yes&xsrf=${BASH_REMATCH[1]}")
    "${browse[@]}" "$form" --data "username=$2" > output
}

# Prints the first of ten free ports.
free_ports() {
    local first place
    while first=$((15000 + RANDOM % 1700 * 10)); do
        for place in {0..9}; do
            if (: <> "/dev/tcp/127.0.0.1/$((first + place))") 2> /dev/null; then continue 2; fi
        done
        echo $first
        return
    done
}

port=$(free_ports)
dev_node=http://127.0.0.1:$port
export CAMPANILE_ENDPOINT=$dev_node
printf '    %-56s  %8s  %5s\n' TASK COMMANDS TIME

task "a first job, its output, a failure, another run"
start node.log serve --dev --worker --listen "127.0.0.1:$port"
exits 0 campanile health --wait 60s
exits 0 campanile schedule create hello --every 10s --command 'echo "hello from Campanile"'
exits 0 campanile schedule create invoices --manual --command 'cat invoices.csv'
exits 8 campanile schedule trigger invoices --wait
see 'invoices.csv: No such file' logs invoices
echo "invoice 1" > invoices.csv
exits 0 campanile firing rerun "$(campanile firing ls --state failed -o name)" --wait
see 'invoice 1' logs invoices
see 'hello from Campanile' logs hello
see 'and succeeded' explain hello
exits 0 campanile verify

task "a crontab of 42 lines with 28 jobs"
exits 0 campanile import crontab "$here/crontab" --tz UTC -n shop --queue shop --apply
lines 28 '^created shop/' output
suggested=$(grep -o 'worker --queue shop --concurrency [0-9]*' output)
start worker.log $suggested
exits 0 campanile schedule trigger shop/cat --wait
lines 1 'second line' output
# Cron runs 2,112 commands of this crontab on that day.
campanile agenda -n shop --from 2027-01-01 --for 24h --utc &> agenda
lines 1 '^2,112 runs of 25 schedules' agenda
campanile import crontab "$here/crontab" --tz UTC -n shop > crontab.yaml 2> notes
exits 0 campanile agenda -f crontab.yaml --from 2027-01-01 --for 24h --utc
diff agenda output || fail "the agenda of the file is another one"
# The same crontab as a part of a machine. Its schedules wait for the switch from cron.
mkdir -p machine/var/spool/cron/crontabs
(umask 077; cat "$here/crontab" > machine/var/spool/cron/crontabs/shop)
exits 0 campanile import machine --root machine --name web-1 --tz UTC -n machines --apply
lines 28 '^created machines/web-1\.' output
exits 0 campanile schedule ls -n machines --state paused -o name
lines 28 . output

task "5 CronJobs and 5 Dkron jobs"
exits 0 campanile import k8s "$here/cronjobs.yaml" --apply
lines 5 '^created ' output
lines 2 'kubectl -n .* patch cronjob' output
see 'finance/report *paused' schedule ls -n finance
exits 0 campanile import dkron "$here/dkron.json" --apply
lines 5 '^created ' output
exits 0 campanile schedule trigger extract --wait
see 'loaded' logs load

task "1,500 schedules from a folder"
mkdir schedules
write_file() { # NUMBER PATTERN
    printf '%s\n' "name: job-$1" "namespace: git" "labels: {managed-by: git}" "specs: [{cron: '$2'}]" \
        "target: {command: {run: echo $1}}" > "schedules/job-$1.yaml"
}
for job in {1..1500}; do write_file "$job" "$((job % 60)) 3 * * *"; done
exits 0 campanile schedule apply -f schedules --prune --label managed-by=git
lines 1500 '^created ' output
for job in 1 2 3; do write_file $job "0 4 * * *"; done
rm schedules/job-1500.yaml
exits 1 campanile schedule diff -f schedules --prune --label managed-by=git
lines 1 '^- git/job-1500 pruned' output
exits 0 campanile schedule apply -f schedules --prune --label managed-by=git
lines 3 '^changed ' output
lines 1 '^1496 unchanged' output
lines 1 '^pruned git/job-1500' output

task "three nodes: failover, an empty disk, backup, restore"
cat > cluster.toml <<END
api.token_file = "admin.token"
peer.secret_file = "cluster.secret"
secrets.key_file = "secrets.key"
cluster.peers = ["127.0.0.1:$((port + 4))", "127.0.0.1:$((port + 5))", "127.0.0.1:$((port + 6))"]
END
umask 077
echo "token-$RANDOM-$RANDOM-$RANDOM-$RANDOM" > admin.token
echo "secret-$RANDOM-$RANDOM-$RANDOM-$RANDOM" > cluster.secret
head -c 32 /dev/urandom | base64 > secrets.key
export CAMPANILE_TOKEN_FILE=admin.token
export CAMPANILE_ENDPOINT=http://127.0.0.1:$((port + 1)),http://127.0.0.1:$((port + 2)),http://127.0.0.1:$((port + 3))
nodes=()
start_node() { # 1, 2 or 3
    start "node$1.log" serve --config cluster.toml --data-dir "node$1" \
        --listen "127.0.0.1:$((port + $1))" --peer-listen "127.0.0.1:$((port + 3 + $1))"
    nodes[$1]=$!
}
for node in 1 2 3; do start_node $node; done
exits 0 campanile health --wait 60s
start cluster-worker.log worker
exits 0 campanile schedule create tick --every 1s --command true
exits 0 campanile schedule create count --manual --command 'for i in $(seq 50); do echo "line $i."; sleep 0.2; done'
firing=$(campanile schedule trigger count 2> output)
campanile logs "$firing" --follow > followed 2> follow.log &
follower=$!
see 'line 3.' logs "$firing"
see 'leader *http' cluster status
[[ $(< output) =~ leader\ [^/]*//127.0.0.1:([0-9]+) ]]
leader=$((BASH_REMATCH[1] - port))
crash "${nodes[leader]}"
wait $follower
lines 50 '^line [0-9]*\.$' followed
rm -r "node$leader"
start_node $leader
exits 0 campanile health --wait 60s
exits 0 campanile verify --wait
exits 0 campanile backup nightly.campanile
kill "${nodes[@]}"
wait "${nodes[@]}" || true
rm -r node1 node2 node3
exits 0 campanile restore nightly.campanile --data node1
for node in 1 2 3; do start_node $node; done
exits 0 campanile health --wait 60s
exits 0 campanile cluster release --run
see 'default/tick *active' schedule ls
exits 0 campanile verify --wait

task "a daily backup; every node has the metrics of all alerts"
mkdir backups
exits 0 campanile schedule create ops/backup --cron '0 4 * * *' --backup-to "$work/backups" --keep 7
exits 0 campanile schedule trigger ops/backup --wait
exits 0 campanile restore backups/*.campanile --verify-only
exits 0 campanile health --wait 60s
# These nodes do not use TLS, so they have no certificate that expires.
grep -oh 'campanile_[a-z_]*' "$here/../../deploy/monitoring/alerts.yaml" \
    | grep -v ^campanile_certificate_ > names
for node in 1 2 3; do
    curl -sf -H "Authorization: Bearer $(< admin.token)" "http://127.0.0.1:$((port + node))/metrics" > output
    while read -r name; do grep -q "^$name[ {]" output || fail "node $node does not have $name"; done < names
done

task "a team: its token, a secret, a limit"
campanile token create shop --scope write --namespace shop > shop.token 2> output
start shop.log worker --queue shop.jobs --namespace shop
exits 0 campanile namespace limit shop --schedules 1
echo "hunter2-$RANDOM" > password
export CAMPANILE_TOKEN_FILE=shop.token
exits 0 campanile secret put shop.db -f password
exits 0 campanile schedule create shop/dump --manual --queue shop.jobs --secret-env PGPASSWORD=shop.db \
    --command 'echo "is $PGPASSWORD"'
exits 0 campanile schedule trigger shop/dump --wait
lines 1 '^ *is \*\*\*\*\*\*\*\*' output
see 'does not belong to a namespace' secret put other.db -f password
see 'reached its limit' schedule create shop/more --manual --command true
export CAMPANILE_TOKEN_FILE=admin.token

task "a sign-in at a provider, and two clusters"
echo "client-$RANDOM-$RANDOM" > oidc.secret
PATH=$usual_path node "$here/../../node/ui/test/serve-provider.js" "$(< oidc.secret)" > provider.log 2>&1 &
processes+=($!)
eventually grep -q ^http provider.log
cat >> cluster.toml <<END
[oidc]
issuer = "$(grep ^http provider.log)"
client_id = "campanile"
client_secret_file = "oidc.secret"
user_claim = "email"
roles = [{ claim = "groups", value = "shop", scopes = ["write"], namespaces = ["shop"] }]
END
for node in 1 2 3; do
    kill "${nodes[node]}"
    wait "${nodes[node]}" || true
    start_node $node
    exits 0 campanile health --wait 60s
done
cluster=$CAMPANILE_ENDPOINT
unset CAMPANILE_TOKEN_FILE CAMPANILE_ENDPOINT
campanile login --context production --endpoint "$cluster" &> login.log &
login=$!
eventually grep -q 'browser: http' login.log
confirm_sign_in "$(grep -o 'http://localhost[^ ]*' login.log)" ada
wait $login
see 'oidc:ada@example.com' whoami
exits 0 campanile schedule trigger shop/dump --wait
exits 0 campanile context put laptop --endpoint "$dev_node"
see 'default/hello' schedule ls -n default --context laptop
exits 0 campanile logout
exits 0 campanile context unset
kill "${nodes[@]}"
export CAMPANILE_ENDPOINT=$dev_node

task "notifications, a job on every machine, follow-up jobs"
PATH=$usual_path python3 "$here/receiver.py" $((port + 9)) > messages &
processes+=($!)
cat > report.yaml <<END
name: report
specs: []
target: {command: {run: "echo no such table; exit 1"}}
notify: {slack: "http://127.0.0.1:$((port + 9))/hook"}
END
exits 0 campanile schedule apply -f report.yaml
see 'accepted' notify test report
exits 8 campanile schedule trigger report --wait
start web-1.log worker --queue web --name web-1
start web-2.log worker --queue web --name web-2
exits 0 campanile schedule create rotate --every 5s --every-worker --queue web --command 'echo rotated'
exits 0 campanile schedule create clean-up --manual --command 'echo cleaned'
exits 0 campanile schedule create transfer --manual --on-failure clean-up --command 'exit 3'
exits 8 campanile schedule trigger transfer --wait
see 'cleaned' logs clean-up
see 'on web-2*on web-1' firing ls --schedule rotate --state succeeded
eventually grep -q 'report failed: .no such table (exit code 1)' messages

task "workers: stop, crash, 5 MB of output, cancel, retries"
start a.log worker --queue batch --name a --ttl 5s
worker=$!
exits 0 campanile schedule create slow --manual --queue batch --command 'echo begun; sleep 3; echo finished'
firing=$(campanile schedule trigger slow 2> output)
see 'begun' logs "$firing"
kill $worker
wait $worker
see 'finished' logs "$firing"
start a.log worker --queue batch --name a --ttl 5s
worker=$!
firing=$(campanile schedule trigger slow 2> output)
see 'begun' logs "$firing"
crash $worker
start b.log worker --queue batch --name b --ttl 5s
# The command outlives its worker.
see '1 by worker a*succeeded' firing get "$firing"
exits 0 campanile schedule create big --manual --queue batch --command 'seq 800000'
exits 0 campanile schedule trigger big --wait --timeout 60s
exits 0 campanile logs big
lines 3 '^1$\|bytes left out\|^800000$' output
exits 0 campanile schedule create endless --manual --queue batch \
    --command 'trap "echo stopped; exit" TERM; echo begun; for i in $(seq 300); do sleep 0.2; done'
firing=$(campanile schedule trigger endless 2> output)
see 'begun' logs "$firing"
exits 0 campanile firing cancel "$firing"
see 'stopped' logs "$firing"
exits 0 campanile schedule create flaky --manual --queue batch --retry 3 --command '[ $CAMPANILE_ATTEMPT = 3 ]'
exits 0 campanile schedule trigger flaky --wait

task "a maintenance night, and recipients without a restart"
echo "http://127.0.0.1:$((port + 9))/team" > slack-url
exits 0 campanile secret put db.slack -f slack-url
exits 0 campanile notify put -n db --slack-secret db.slack --after-failures 2
see 'accepted' notify test -n db
exits 0 campanile schedule create db/vacuum --every 1s --command true
exits 0 campanile silence put night -n db --for 2h
exits 0 campanile freeze put night -n db --for 2h --note 'new disks'
see 'freeze night' explain db/vacuum
exits 0 campanile freeze rm night
exits 0 campanile silence rm night
see 'and succeeded' explain db/vacuum
see 'put_maintenance' audit ls

task "a job in cron, one after two others, business days"
exits 0 campanile schedule create legacy --cron '0 3 * * *' --ping 1h
exits 0 campanile schedule create orders --cron '0 2 * * *' --command true
exits 0 campanile schedule create summary --after legacy,orders --command 'echo both are done'
exits 0 campanile schedule trigger orders --wait
exits 0 curl -fsS --data-raw '12 rows' "$(campanile schedule ping-url legacy)"
see '12 rows' logs legacy
see 'both are done' logs summary
see 'default/summary' agenda --for 48h
exits 0 campanile schedule create pay/salaries --cron '0 9 L * *' --exclude-weekends --if-excluded previous_day --command true
see '2027-01-29' agenda -n pay --from 2027-01-20 --for 14d --utc
exits 0 campanile verify --wait

task "end"
