# needs: apptainer
# as: root
# Some machines keep /dev/fuse from their users.
mkdir /run/devices && mount -t tmpfs devices /run/devices && mknod -m 666 /run/devices/fuse c 10 229 && mount --bind /run/devices/fuse /dev/fuse
exec runuser -l user1 -c "PATH=$PATH
  mkdir -p root/usr && ln -s usr/lib usr/lib64 usr/bin root
  apptainer -s build job.sif root
  apptainer -s exec --containall -B /usr job.sif /usr/bin/sh -c 'while :; do :; done'"
