#!/usr/bin/env bash
# Compares the commands that Debian's cron starts on one day with the scheduled times of the imported crontab.
#
#     compare-with-cron.sh PATH_OF_CAMPANILE [CRONTAB [DATE [ZONE]]]
#
# Cron has a simulated clock, so a day takes seconds. It starts no command and sees no other crontab of the machine.
# Each difference is printed with what the import remarks about it. The exit code is 1 if a remark is missing.
set -euo pipefail
shopt -s inherit_errexit

if [[ $EUID != 0 ]] || ! dpkg-query -s cron > /dev/null || ! command -v cc > /dev/null; then
    echo "this needs root, a C compiler, and the cron of Debian (apt-get install cron)" >&2
    exit 2
fi
# Only this script and its processes see the mounts below.
[[ -v IN_NAMESPACE ]] || IN_NAMESPACE=1 exec unshare --mount "$0" "$@"

here=$(dirname "$(realpath "$0")")
program=$(realpath "$1")
crontab=$(realpath "${2:-$here/crontab}")
date=${3:-2027-01-01}
zone=${4:-UTC}
from=$(TZ=$zone date -d "$date" +%s)
until=$(TZ=$zone date -d "$date + 1 day" +%s)
export LC_ALL=C # `sort` and `join` need the same order
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

# Each line of `cron` and of `campanile` is a time and the number of a line in the crontab.
for folder in /etc/cron.d /run /var/spool/cron/crontabs; do mount -t tmpfs none $folder; done
mount --bind /dev/null /etc/crontab
crontab "$crontab" # prints the errors of an invalid file
awk '{ print "CRONTAB_LINE=" NR; print }' "$crontab" | crontab -
touch runs
cc -shared -fPIC -o clock.so "$here/simulated_clock.c"
TZ=$zone FROM=$((from - 1)) UNTIL=$until RUNS=$work/runs LD_PRELOAD=$work/clock.so /usr/sbin/cron -f
sort runs > cron

cp "$crontab" crontab
"$program" import crontab crontab --tz "$zone" > schedules.yaml 2> messages
sed -z 's/\n  hint: /; /g' messages > remarks
sed -n 's/^# line \([0-9]*\):.*/\1/p; s/^name: //p' schedules.yaml | paste -d ' ' - - | sort -k 2 > names
# The agenda lists at most 24 runs of a schedule one by one.
for ((time = from; time < until; time += 1200)); do
    "$program" agenda -f schedules.yaml --from "$(date -u -d "@$time" +%FT%TZ)" --for 20m -o jsonl
done | sed 's/.*"scheduled_at":"\(.\{16\}\).*"schedule":"default.\([^"]*\)".*/\2 \1/' | sort > agenda
join -1 2 -o 2.2,1.1 names agenda | sort > campanile

# Prints the first times of a line.
times_of() { # LINE
    sed -n "s/ $1$//p" | head -n 5 | paste -s -d ' '
}

comm -3 cron campanile > differences
missing=0
for line in $(awk '{ print $2 }' differences | sort -nu); do
    echo "line $line: $(sed -n "${line}p" crontab)"
    echo "  only cron:      $(comm -23 cron campanile | times_of "$line")"
    echo "  only Campanile: $(comm -13 cron campanile | times_of "$line")"
    # A remark about CRON_TZ applies to the lines below it.
    awk -F : -v line="$line" '$2 == line || $2 < line && /note: CRON_TZ/ { print "  " $0; found = 1 }
        END { exit !found }' remarks || missing=1
done
echo "$date, $zone: $(wc -l < cron) runs of cron, $(wc -l < campanile) of Campanile, $(wc -l < differences) differ"
exit $missing
