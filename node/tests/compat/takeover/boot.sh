# shellcheck shell=sh
# Installs ZooKeeper and RaftKeeper on a simulated server, and becomes its systemd. `servers.py` runs this in new
# namespaces. The server shares the host's programs, and has its own /etc, /opt, /run and state directories.
set -eu
test $$ = 1
hostname "$NAME"

mkdir layers log
mount -t tmpfs tmpfs layers
for top in etc opt; do
  mkdir layers/$top layers/$top.work
  mount -t overlay overlay -o "lowerdir=/$top,upperdir=$PWD/layers/$top,workdir=$PWD/layers/$top.work" /$top
done
cat ../hosts > /etc/hosts
mkdir -p /opt/zookeeper /opt/raftkeeper/bin /etc/zookeeper /etc/raftkeeper
mount --bind "$JARS" /opt/zookeeper
# A script instead of a link, because the capability that is granted below takes effect only after the first exec.
printf '#!/bin/sh\nexec "%s" "$@"\n' "$PROGRAM" | install /dev/stdin /opt/raftkeeper/bin/raftkeeper
for private in /run /var/lib /etc/systemd; do mount -t tmpfs -o mode=755 tmpfs $private; done
mount --bind log /var/log

# Keep systemd away from the host's kernel settings, control groups and console.
mount --bind -o ro /proc/sys /proc/sys
mount -t sysfs -o ro sysfs /sys
mount -t cgroup2 cgroup2 /sys/fs/cgroup
test ! -e /dev/console || mount --bind /dev/null /dev/console

for user in zookeeper raftkeeper; do id $user 2> /dev/null || useradd --system $user; done
cp ../zoo.cfg /etc/zookeeper
test ! -d ../stores || { cp -rT "../stores/$NAME" /etc/zookeeper/tls; chown -R zookeeper: /etc/zookeeper/tls; chmod 700 /etc/zookeeper/tls; }
install -d -o zookeeper /var/lib/zookeeper
echo "${NAME#*-}" > /var/lib/zookeeper/myid

mkdir -p /etc/systemd/system/service.d
cd /etc/systemd/system
cp "$UNIT" .
for target in sysinit basic multi-user; do printf '[Unit]\nDescription=%s\n' $target > $target.target; done
printf '[Service]\nStandardOutput=append:/var/log/%%N.log\n' > service.d/log.conf
# Unlike an installed package, a checkout or its interpreter may be in a private directory.
if readlink -f "$PROGRAM" "${PROGRAM%/*}/python" | grep -qE '^/(home|root|tmp)/'; then
  printf '[Service]\nProtectHome=no\nPrivateTmp=no\nAmbientCapabilities=CAP_DAC_READ_SEARCH\n' > service.d/checkout.conf
fi
# The JVM's container support fails if the host has version 1 control groups, which are hidden here.
cat > zookeeper.service <<EOF
[Service]
User=zookeeper
ExecStart=$JAVA -Xmx256m -XX:-UsePerfData -XX:-UseContainerSupport -cp /opt/zookeeper/* org.apache.zookeeper.server.quorum.QuorumPeerMain /etc/zookeeper/zoo.cfg
Restart=always
[Install]
WantedBy=multi-user.target
EOF
systemctl --root=/ enable zookeeper

# These paths hide the host's units and generators, which would act on the shared file system.
exec env -i container=test SYSTEMD_UNIT_PATH="$PWD" SYSTEMD_GENERATOR_PATH=/run/none \
  /lib/systemd/systemd --unit=multi-user.target --log-target=console
