# Restores the snapshot or archive in the arguments, unless the member has data. An interrupted restore begins again.
set -eu
[ ! -e "$ETCD_DATA_DIR" ] || exit 0
unfinished=$ETCD_DATA_DIR.restoring
rm -rf "$unfinished"
etcdutl snapshot restore "$@" --data-dir="$unfinished" --name="$ETCD_NAME" \
    --initial-cluster="$ETCD_NAME=$ETCD_INITIAL_ADVERTISE_PEER_URLS" \
    --initial-advertise-peer-urls="$ETCD_INITIAL_ADVERTISE_PEER_URLS" \
    --initial-cluster-token="$ETCD_INITIAL_CLUSTER_TOKEN"
mv "$unfinished" "$ETCD_DATA_DIR"
sync
