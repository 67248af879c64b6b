# Runs the steward with the Python that the image's etcd brings along.
# Process 1 loses a signal that it neither handles nor blocks, and the kubelet sends SIGTERM only once.
trap 'exit 0' TERM
for folder in /usr/local/lib/pyetcd/*/bin; do PATH=$PATH:$folder; done
exec env --block-signal=TERM python3 -IB /run/etcd/steward "$@"
