#!/bin/sh
# Usage: barnabas-backup.sh DATA_DIR FOLDER KEEP
# Backs up a running broker to a new directory in FOLDER. Only if that succeeds, it deletes all but the KEEP newest.
set -eu
export LC_ALL=C
data=$(realpath "$1")
keep=$3
error=${JOURNAL_STREAM:+<3>}  # a line's priority in systemd's journal
[ "$keep" -ge 1 ] || { echo "${error}KEEP must be at least 1" >&2; exit 2; }
cd "$2"
exec 9< .
flock --nonblock 9 || { echo "${error}another backup to $2 is running" >&2; exit 1; }

named='[0-9][0-9][0-9][0-9][0-9][0-9][0-9][0-9]T[0-9][0-9][0-9][0-9][0-9][0-9]Z'
rm -rf -- $named.*.incomplete

new=$(date -u +%Y%m%dT%H%M%SZ)
# At boot, --wait keeps the backup from locking the directory before the broker does.
barnabas backup --wait 600 "$data" "$new"

# The new one stays even if the clock was set back.
ls -dr $named | grep -vx "$new" | tail -n "+$keep" | while read -r old; do
  [ ! -L "$old" ] || continue  # a backup that was moved elsewhere must not be marked
  mkdir -p "$old/INCOMPLETE_BACKUP"
  mv "$old" "$old.old.incomplete"
  rm -r "$old.old.incomplete"
done
