# needs: dockerd containerd docker
# as: root
containerd --log-level error --root /tmp/c --state /run/c --address /run/c.sock &
dockerd --log-level error --containerd /run/c.sock --data-root /tmp/d --cgroup-parent "/mosix-lab.$LAB/docker" --bridge=none \
  --iptables=false --ip6tables=false --ip-forward=false --ip-masq=false &
until docker version >/dev/null 2>&1; do sleep 0.5; done
mkdir root && ln -s usr/lib usr/lib64 root && tar cC root . | docker import - job
docker run --name job --network none --user 1000 -v /usr:/usr:ro job /usr/bin/sh -c 'while :; do :; done'
