# Starts a node's programs, in its enclosure. cluster.py sets the variables.
set -eu
: "${CLUSTER:?only cluster.py may run this script}"

tr -d - </proc/sys/kernel/random/uuid >/etc/machine-id
echo '::1 localhost' >>/etc/hosts
mkdir -p /etc/cni/node /etc/containerd /etc/kubernetes/manifests /opt/cni
ln -sf /usr/lib/cni/* /opt/cni/

# A pod that a proof holds down gets no network, so the kubelet cannot start it. A proof may also give its pods
# rules for iptables, as the network plugin of a service mesh does.
cat >/opt/cni/gate <<'END'
#!/bin/sh
IFS=';'
for pair in $CNI_ARGS; do export "$pair"; done
if [ "$CNI_COMMAND" = ADD ] && [ -e "$CLUSTER/held/$K8S_POD_NAMESPACE/$K8S_POD_NAME" ]; then
    echo '{"code": 11, "msg": "a proof holds this pod down"}'
    exit 1
fi
rules=$CLUSTER/rules/$K8S_POD_NAMESPACE
if [ "$CNI_COMMAND" = ADD ] && [ -e "$rules" ]; then
    nsenter --net="$CNI_NETNS" iptables-restore <"$rules" >&2 || exit
fi
exec /opt/cni/bridge
END
chmod +x /opt/cni/gate
cat >/etc/cni/node/pods.conflist <<END
{"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "gate", "isDefaultGateway": true, "hairpinMode": true,
  "ipam": {"type": "host-local", "subnet": "$OWN_PODS"}}]}
END

# In a user namespace, OOM scores cannot fall, and conntrack's settings cannot change.
cat >/etc/containerd/config.toml <<END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "$PAUSE"
restrict_oom_score_adj = true
disable_apparmor = true
cni = {bin_dir = "/opt/cni", conf_dir = "/etc/cni/node"}
END

# keep FILE COMMAND...: once the file exists, runs the command again and again, as systemd would.
keep() { while sleep 1; do [ ! -e "$1" ] || "${@:2}" >>"/var/log/$2.log" 2>&1 || true; done; }
keep / containerd &
keep /etc/kubernetes/joined kube-proxy --kubeconfig "$KUBECONFIG" --bind-address "$ADDRESS" --oom-score-adj 0 \
    --iptables-min-sync-period 3s \
    --conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0 &
keep /var/lib/kubelet/config.yaml kubelet --config /var/lib/kubelet/config.yaml --node-ip "$ADDRESS" \
    --kubeconfig /etc/kubernetes/kubelet.conf --bootstrap-kubeconfig /etc/kubernetes/bootstrap-kubelet.conf &
# The kubelet deletes a pod's logs with the pod.
keep /var/log/pods cp --recursive --link --no-clobber /var/log/pods/. /var/log/kept
