# Runs the steward with the Python that the image's etcd brings along.
for folder in /usr/local/lib/pyetcd/*/bin; do PATH=$PATH:$folder; done
exec python3 -IB /run/etcd/steward "$@"
