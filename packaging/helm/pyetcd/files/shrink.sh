# Removes the members NAME-REPLICAS and above, one at a time, before their pods go. Otherwise the quorum would still count
# them. ETCDCTL_ENDPOINTS are the members that stay.
set -eu
# Any other upgrade must also work on a cluster that is down.
[ "${REPLICAS_BEFORE:-0}" -gt "$REPLICAS" ] || exit 0

# Prints a column of the members whose pods stay, or go. A row is: ID, status, name, peer URLs, client URLs.
# A member that has never started has no name, so its peer URL tells its pod.
column_of() {
    echo "$members" | awk -F', ' -v who="$1" -v column="$2" -v name="$NAME" -v replicas="$REPLICAS" '
        $4 ~ "://" name "-[0-9]+[.]" name "-peers[.]" {
            ordinal = substr($4, index($4, "://") + length(name) + 4) + 0
            if ((ordinal < replicas + 0 ? "stay" : "go") == who && $column != "") print $column
        }'
}

# A cluster refuses a removal that would cost its quorum, or that comes too soon after another change.
while members=$(etcdctl member list) || exit 1; id=$(column_of go 1 | head -n 1); [ -n "$id" ]; do
    # Removing the leader would cost an election. The move is worth trying, but not needed.
    ETCDCTL_ENDPOINTS=$ETCDCTL_ENDPOINTS,$(column_of go 5 | paste -sd,) \
        etcdctl move-leader "$(column_of stay 1 | head -n 1)" 2>/dev/null || true
    etcdctl member remove "$id" || sleep 2
done
