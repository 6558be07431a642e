# Runs a shell command as the first process of a privileged container with cgroup v2. Like an engine,
# it makes a group, which becomes the root of a new cgroup namespace. It also mounts a new root
# directory: guests need pivot_root, which refuses an initramfs.
set -eu
echo +cpu +memory >/sys/fs/cgroup/cgroup.subtree_control
group=/sys/fs/cgroup/container$$
mkdir $group
exec unshare --pid --fork --mount-proc --net sh -ec '
  echo 0 >$1/cgroup.procs
  mount --rbind / /home
  cd /home
  mount --move . /
  exec unshare --root=. --cgroup sh -ec "
    umount /sys/fs/cgroup
    mount -t cgroup2 none /sys/fs/cgroup
    mount -t tmpfs none /run
    cd /sys/fs/cgroup
    $2"' sh $group "$1"
