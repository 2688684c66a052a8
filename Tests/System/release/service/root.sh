#!/usr/bin/env bash
# Types root's commands, right and wrong, on a machine with the package's paths. All happens in namespaces of its own.
#
#     root.sh FOLDER-OF-PROGRAMS    without a folder it only tries whether this system can run it
set -eu
[ $$ = 1 ] || exec unshare --mount --net --pid --fork --kill-child --mount-proc "$0" "$@"
mount -t tmpfs -o mode=755 none /run
for folder in etc usr/bin usr/sbin var/lib; do
    mkdir -p "/run/upper/$folder" "/run/overlay/$folder"
    mount -t overlay none -o "lowerdir=/$folder,upperdir=/run/upper/$folder,workdir=/run/overlay/$folder" "/$folder"
done
rm -rf /etc/latchd /var/lib/latchd /usr/bin/{latchd,latchctl,systemctl}
ip link set lo up
ip address add 192.0.2.1/32 dev lo
getent passwd latchd > /dev/null || useradd --system --no-log-init --user-group latchd
as_user() { setpriv --reuid 65534 --regid 65534 --clear-groups "$@"; }
as_user curl --version > /dev/null
[ $# = 1 ] || exit 0

for program in latchd latchctl; do
    touch "/usr/bin/$program"
    mount --bind "$1/$program" "/usr/bin/$program"
done
install "$(dirname "$0")/../../../../Packaging/latchd-bootstrap" /usr/sbin
install -d -m 700 -o latchd -g latchd /var/lib/latchd
install /dev/stdin /usr/bin/systemctl <<'SCRIPT'
#!/bin/sh
runs() { ! flock --nonblock /run/service true; }
case $* in
    *is-active*) runs ;;
    stop*) ! runs || kill "$(cat /run/pid)"; flock /run/service true ;;
    start* | *--now*)
        : > /run/log
        { flock 9; setpriv --reuid latchd --regid latchd --clear-groups latchd --config /etc/latchd/latchd.yaml \
            $(cut -d = -f 2 /run/latchd-start.env) & } 9> /run/service >> /run/log 2>&1
        echo $! > /run/pid
        until grep -q 'status site started' /run/log; do runs || { cat /run/log; exit 1; }; sleep 0.02; done ;;
esac
SCRIPT
fails() { # STATUS TEXT COMMAND...
    local status=0 said
    said=$("${@:3}" 2>&1) || status=$?
    [[ $status = "$1" && $said == *"$2"* ]]
}
soon() {
    local end=$((SECONDS + 60))
    until "$@"; do [ $SECONDS -lt $end ]; sleep 0.05; done
}
metric() {
    curl --silent --noproxy '*' --cacert admin/ca.crt --cert admin/tls.crt --key admin/tls.key \
        https://192.0.2.1:7501/metrics | sed -n "s/^$1 //p"
}
owns() { [ -z "$(find "$2" ! -user "$1")" ]; }
PATH=/usr/bin:/usr/sbin:/bin:/sbin
unset LATCHCTL_TLS LATCHCTL_ENDPOINTS
set -x

: "An error names the folder, and root leaves a user's certificates to that user."
mkdir -m 755 /run/own /run/other
cd /run/own
fails 1 /run/own as_user latchctl init payments 192.0.2.1
chown 65534 .
as_user latchctl init payments 192.0.2.1
latchctl init payments 192.0.2.1 192.0.2.2
fails 1 'Repeat this command' latchctl cert client report --hold 'report*' --timeout 100ms

: "A folder starts its node, which root finds, and a client needs only its folder."
fails 64 'Add --join' latchd-bootstrap node-2
fails 78 'Use --join' latchd --config node-2/node2.yaml --bootstrap
install -D /dev/null node-1/data/latchd.sqlite
fails 1 'with its data' latchctl init payments 192.0.2.9
fails 65 'has data in' latchd-bootstrap node-1 --install-only
rm -r node-1/data
fails 69 'is for 192.0.2.2' latchd-bootstrap node-2 --join
[ ! -e /etc/latchd/latchd.yaml ]
latchd-bootstrap node-1
soon latchctl status
fails 2 'be root' as_user latchctl status
latchctl cert client report --hold 'report*' --timeout 30s
[ "$(as_user latchctl run --tls report --timeout 30s --ttl 1m report -- printenv LATCHCTL_ENDPOINTS)" = 192.0.2.1:7401 ]
[ "$(metric latchd_voters_wanted) $(metric latchd_backup_timestamp_seconds)" = '3 0' ]
began=$(date +%s)
fails 1 127.0.0.1: latchctl backup --timeout 100ms /run/backup
latchctl backup --tls /etc/latchd/tls --timeout 30s /run/backup
[ "$(metric latchd_backup_timestamp_seconds)" -ge "$began" ]

: "A node at the default address goes first, and a job never turns to the installed one."
fails 1 127.0.0.1: latchctl hold report --timeout 100ms
latchd --dev &
soon sh -c 'latchctl status | grep "127.0.0.1:7401 *leader"'
kill $!
wait $!

: "A rotation keeps an edited file, and no other identity is installed by accident."
cp -a node-1 ../moved
sed -i 's#^data:.*#data: /var/lib/latchd/other#' ../moved/node1.yaml
fails 0 'because the data is in' latchd-bootstrap ../moved --install-only
echo '# edited' >> /etc/latchd/latchd.yaml
latchctl cert rotate
owns 65534 .
latchd-bootstrap node-1 --install-only
(cd ../other && latchctl init payments 192.0.2.1)
fails 65 'another CA' latchd-bootstrap ../other/node-1
fails 65 'is node 1 of payments' latchd-bootstrap node-2 --join
fails 78 client/admin latchd-bootstrap admin --install-only
fails 75 'systemctl stop' latchd-bootstrap ../other/node-1 --force
fails 75 'systemctl stop' latchd recover --yes --config /etc/latchd/latchd.yaml
cmp node-1/tls.crt /etc/latchd/tls/tls.crt
grep edited /etc/latchd/latchd.yaml

: "A lost disk founds nothing. Whatever root writes in its place belongs to the service."
systemctl stop latchd
data=/var/lib/latchd/data
rm -r $data
fails 66 'has no data' latchd-bootstrap node-1
latchd --config /etc/latchd/latchd.yaml --bootstrap &
soon latchctl status
owns latchd $data
kill $!
wait $!
rm -r $data
latchd restore /run/backup --yes --config /etc/latchd/latchd.yaml > /run/said
grep 'may be skipped' /run/said
owns latchd $data
rm $data/latchd.lock
latchd verify $data
owns latchd $data
latchd restore /run/backup --config /etc/latchd/latchd.yaml
ls -d $data/set-aside-*
owns latchd $data
sed -n 's/^Now: start this node: //p' /run/said | sh
soon latchctl history --tls report report
systemctl stop latchd

: "Root gives nothing away through a link."
mkdir /var/lib/roots
touch /var/lib/roots/latchd.{lock,sqlite}
ln -s /var/lib/roots $data/set-aside-soft
ln /var/lib/roots/latchd.lock $data/set-aside-hard
latchd verify $data
owns root /var/lib/roots

: "--force keeps what it replaces."
fails 65 'former node' latchd-bootstrap ../other/node-1 --force
mv $data $data.old
fails 66 'had a node' latchd-bootstrap ../other/node-1 --force
latchd-bootstrap ../other/node-1 --force --install-only
latchd-bootstrap
cmp ../other/node-1/tls.crt /etc/latchd/tls/tls.crt
cmp node-1/tls.key /etc/latchd/replaced-*/tls/tls.key
systemctl stop latchd
