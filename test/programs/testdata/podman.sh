# needs: podman runc newuidmap
mkdir root && ln -s usr/lib usr/lib64 root
eval "$PODMAN -v /usr:/usr:ro --rootfs $PWD/root /usr/bin/sh -c 'while :; do :; done'"
