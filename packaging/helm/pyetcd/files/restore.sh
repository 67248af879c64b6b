# Restores the snapshot or archive in the arguments, unless the member has data. An interrupted restore begins again.
set -eu
# Process 1 needs a trap to be stopped, and a command in the foreground would delay that trap.
trap 'exit 143' TERM
[ ! -e "$ETCD_DATA_DIR" ] || exit 0
unfinished=$ETCD_DATA_DIR.restoring
rm -rf "$unfinished"
etcdutl snapshot restore "$@" --data-dir="$unfinished" --name="$ETCD_NAME" \
    --initial-cluster="$ETCD_NAME=$ETCD_INITIAL_ADVERTISE_PEER_URLS" \
    --initial-advertise-peer-urls="$ETCD_INITIAL_ADVERTISE_PEER_URLS" \
    --initial-cluster-token="$ETCD_INITIAL_CLUSTER_TOKEN" &
wait $!
mv "$unfinished" "$ETCD_DATA_DIR"
sync
