# Shell functions that set up and maintain a cluster on three machines, from a workstation.
#
# docs/operations/setup.md says how to use them. It writes cluster.env, which sets the variables that they read, and
# loads this file. If a function is interrupted, run it again: none of them deletes a member's data or replaces a key.

# on MEMBER COMMANDS
# Runs commands on a member's machine, and stops at the first that fails. Refuses a machine that has the settings of
# another member or cluster, so that a mistyped address cannot harm that one.
on() {
  ssh root@${ip[$1]} "set -e; f=/etc/etcd/etcd.env
    if [ -e \$f ] && ! { grep -qx ETCD_NAME=$1 \$f && grep -qx ETCD_INITIAL_CLUSTER_TOKEN=$token \$f; }; then
      echo ${ip[$1]} is not $1 of $token, says its \$f; exit 1
    fi
    $2"
}

# unpack TARBALL
# Unpacks a release into the folder `pyetcd`, in place of the one that is there.
unpack() {
  rm -rf pyetcd.new && mkdir pyetcd.new && tar xzf $1 -C pyetcd.new --strip-components 1 &&
    rm -rf pyetcd && mv pyetcd.new pyetcd
}

# install_on MEMBER
# Installs the unpacked release, its systemd unit and the service's user.
install_on() {
  tar c pyetcd | on $1 'dir=$(mktemp -d); tar x -C $dir
    sh $dir/pyetcd/install.sh
    install -m 644 $dir/pyetcd/etcd.service /etc/systemd/system/; systemctl daemon-reload
    getent passwd etcd >/dev/null || useradd --system --user-group etcd
    rm -r $dir'
}

# issue CA COMMON_NAME [OPTIONS OF OPENSSL]
# Issues a certificate for a year, and keeps its key if there is one.
issue() {
  [ -s $2.key ] || openssl ecparam -genkey -name prime256v1 -noout -out $2.key
  openssl req -x509 -new -key $2.key -subj /CN=$2 -CA $1.crt -CAkey $1.key -days 365 -out $2.new \
    -addext basicConstraints=CA:FALSE -addext extendedKeyUsage=serverAuth,clientAuth "${@:3}" && mv $2.new $2.crt
}

# issue_for_member MEMBER
# Issues the certificates of a member's client port and peer port.
issue_for_member() {
  issue ca $1 -addext subjectAltName=IP:${ip[$1]} &&
    issue peer-ca $1-peer -addext subjectAltName=IP:${ip[$1]}
}

# configure MEMBER
# Writes a member's settings, and copies them to its machine with its certificates. Change your settings here.
configure() {
  local name=$1
  cat >etcd.env <<SETTINGS
ETCD_NAME=$name
ETCD_INITIAL_CLUSTER=$peers
ETCD_INITIAL_CLUSTER_STATE=$state
ETCD_INITIAL_CLUSTER_TOKEN=$token
# Clients
ETCD_LISTEN_CLIENT_URLS=https://${ip[$name]}:2379
ETCD_ADVERTISE_CLIENT_URLS=https://${ip[$name]}:2379
ETCD_CERT_FILE=/etc/etcd/$name.crt
ETCD_KEY_FILE=/etc/etcd/$name.key
ETCD_TRUSTED_CA_FILE=/etc/etcd/ca.crt
ETCD_CLIENT_CERT_AUTH=true
ETCD_INITIAL_AUTH=true
# Peers
ETCD_LISTEN_PEER_URLS=https://${ip[$name]}:2380
ETCD_INITIAL_ADVERTISE_PEER_URLS=https://${ip[$name]}:2380
ETCD_PEER_CERT_FILE=/etc/etcd/$name-peer.crt
ETCD_PEER_KEY_FILE=/etc/etcd/$name-peer.key
ETCD_PEER_TRUSTED_CA_FILE=/etc/etcd/peer-ca.crt
ETCD_PEER_CLIENT_CERT_AUTH=true
# Maintenance
ETCD_LISTEN_METRICS_URLS=http://${ip[$name]}:2381
ETCD_AUTO_COMPACTION_MODE=size
ETCD_AUTO_DISARM=true
ETCD_MAX_LEARNERS=$max_learners
SETTINGS
  if [[ $name == replica* ]]; then echo ETCD_REPLICA=true >>etcd.env; fi
  tar c etcd.env ca.crt peer-ca.crt $name.{crt,key} $name-peer.{crt,key} |
    on $name 'rm -rf /etc/etcd/new; mkdir -p /etc/etcd/new; cd /etc/etcd; tar x -C new
      chown -R root:etcd .; chmod -R g+rX .
      mv new/* .; rmdir new'
}

# start MEMBER...
# Starts members, now and at each boot. Does not wait, because the first is ready only once a second one runs.
start() {
  local name
  for name in "$@"; do on $name 'systemctl enable --quiet --now --no-block etcd' || return; done
}

# backup
# Saves a snapshot from the first healthy member, and keeps the newest 168.
backup() {
  local url file=backups/$(date -u +%Y%m%d-%H%M%S).db
  mkdir -p backups
  for url in ${ETCDCTL_ENDPOINTS//,/ }; do
    if ETCDCTL_ENDPOINTS=$url etcdctl endpoint health && ETCDCTL_ENDPOINTS=$url etcdctl snapshot save $file; then
      ls backups/*.db | head -n -168 | xargs rm -f
      return
    fi
  done
  return 1
}

# prepare MEMBER
# Gives a member's machine the programs, certificates and settings.
prepare() {
  install_on $1 && issue_for_member $1 && configure $1
}

# may_stop MEMBER
# Succeeds if the member is down already, or if the cluster can do without it.
may_stop() {
  on $1 '! systemctl is-active --quiet etcd' && return
  etcdctl endpoint health && { etcdctl doctor || [ $? = 1 ]; } && return  # 1 means only warnings
  echo "$1 was left alone, because the cluster is not healthy"; return 1
}

# roll_out MEMBER...
# Installs the unpacked release and the settings, and restarts the members in this order.
roll_out() {
  local name
  for name in "$@"; do
    may_stop $name && install_on $name && configure $name || return
    on $name 'systemctl reset-failed etcd; systemctl restart etcd' || return
    echo "$name is back: $(on $name 'etcd --version | grep pyetcd')"
  done
}

# retire MEMBER OLD_ADDRESS
# Stops a member for good, and leaves its data.
retire() {
  [ "${ip[$1]}" = "$2" ] || { echo "$1 was left alone, because its address is ${ip[$1]}"; return 1; }
  may_stop $1 && on $1 'systemctl disable --quiet --now etcd' && echo "$1 is stopped, and keeps its data"
}

# set_aside MEMBER LABEL
# Stops a member and moves its data to before-LABEL, but only once for each label.
set_aside() {
  on $1 "mkdir -p /var/lib/etcd; cd /var/lib/etcd
    [ ! -e before-$2 ] || exit 0
    systemctl disable --quiet --now etcd
    mkdir -p member; mv member before-$2"
}

# replace MEMBER [FLAGS]
# Runs `etcdctl member replace`, and does on the machine what that asks for.
replace() {
  local line id
  etcdctl member replace "$@" --peer-urls https://${ip[$1]}:2380 --max-learners $max_learners |
    while read -r line; do
      echo "$line"
      case $line in
        3/5*)  # the line ends with the new ID
          id=${line##* } ;;
        --*)  # the line asks for the start, and ends with the list of peers
          { peers=${line##* } configure $1 && set_aside $1 ${id%.} && start $1; } </dev/null ;;
      esac
    done
}

# restore SNAPSHOT [BY HOW MUCH TO RAISE THE REVISION]
# Restores a snapshot on all members, unless one of them runs.
restore() {
  local name label bump=${2:-1000000000}
  etcdutl snapshot status -w table $1 || return
  label=$(sha256sum <$1 | head -c 8)-$bump
  for name in $members $replicas; do
    on $name '! systemctl is-active --quiet etcd' || { echo "nothing was restored: $name may be running"; return 1; }
  done
  for name in $members; do set_aside $name $label || return; done
  for name in $members; do
    on $name "cd /var/lib/etcd
      if [ -e member/wal ]; then echo $name was restored from this file before, and keeps its data; exit; fi
      rm -rf restoring
      etcdutl snapshot restore - --data-dir restoring --bump-revision $bump --mark-compacted \
        --name $name --initial-advertise-peer-urls https://${ip[$name]}:2380 \
        --initial-cluster $peers --initial-cluster-token $token-$label
      chown -R etcd: restoring
      mv --backup=numbered restoring/member .; rmdir restoring
      echo $name is restored" <$1 || return
  done
}
