# Saves a snapshot in BACKUP_DIR, and keeps the newest BACKUP_KEEP. A file gets its name only once etcdutl has read it.
set -eu
unproved=$BACKUP_DIR/unproved.db
rm -f "$unproved" "$unproved".*part
# A snapshot would wait for ever if nobody answered. `endpoint health` would also fail during an alarm.
etcdctl member list
etcdctl snapshot save "$unproved"
etcdutl snapshot status "$unproved"
mv "$unproved" "$BACKUP_DIR/snapshot-$(date -u +%Y%m%dT%H%M%SZ).db"
ls -1 "$BACKUP_DIR" | grep '^snapshot-.*\.db$' | sort -r | tail -n "+$((BACKUP_KEEP + 1))" | while read -r old; do
    rm "$BACKUP_DIR/$old"
done
