# Gives root the password in ETCDCTL_PASSWORD, and enables authentication. If that is on already, it checks the password.
set -eu
password=$ETCDCTL_PASSWORD
unset ETCDCTL_USER ETCDCTL_PASSWORD

# A prompt would drop these characters, and the password of the Secret would then be wrong.
case $password in '' | [[:space:]]* | *[[:space:]] | *'
'*)
    echo "root's password is empty, has a line break, or begins or ends with a blank: correct the Secret" >&2
    exit 1
    ;;
esac

set_password() { printf '%s\n' "$password" "$password" | etcdctl user "$1" root; }

is_enabled() {
    until status=$(etcdctl auth status); do
        echo "waiting for the cluster at $ETCDCTL_ENDPOINTS"
        sleep 2
    done
    case $status in *'Status: false'*) return 1 ;; esac
}

# A user that was added with --no-password can get a password only if it is added anew.
set_up_root() { set_password add || set_password passwd || { etcdctl user delete root && set_password add; }; }

# The chart's other job may overtake this one, so a step may fail although authentication is on in the end.
for _ in 1 2 3; do
    if is_enabled; then break; fi
    { set_up_root && etcdctl auth enable; } || sleep 1
done
if ! is_enabled; then
    echo "cannot enable authentication, so the cluster is open to all" >&2
    exit 1
fi
if ! ETCDCTL_USER=root ETCDCTL_PASSWORD=$password etcdctl user get root; then
    echo "cannot log in as root; if the Secret has a new password, set it with 'etcdctl user passwd root'" >&2
    exit 1
fi
