# make package runs nfpm in a directory with root/, which make install has filled, and scripts/.
name: mosix
arch: amd64
# Releases 0.4 and before have versions such as 0.20261231.120000, which would sort above 0.5.
epoch: 1
version: ${VERSION}
version_schema: none
section: admin
maintainer: The mosix authors <mosix@localhost>
license: Apache-2.0
umask: 0o022
description: |
  moves running programs between Linux machines
  When a machine is busier than its neighbours, its long-running processes
  continue on them with the same PID, terminal, files and sockets.
contents:
  - {src: root/usr/, dst: /usr}
  - {dst: /etc/mosix, type: dir}
  - {dst: /etc/mosix/conf.d, type: dir}
  - {src: root/etc/mosix/mosixd.toml, dst: /etc/mosix/mosixd.toml, type: config|noreplace, packager: rpm}
  - {src: root/etc/profile.d/mosix.sh, dst: /etc/profile.d/mosix.sh, type: config|noreplace, packager: rpm}
  # dpkg asks a question if a conffile has changed both here and on the machine. So the .deb has no
  # conffile, and postinstall puts these two files into /etc.
  - {src: root/etc/mosix/mosixd.toml, dst: /usr/share/mosix/etc/mosixd.toml, packager: deb}
  - {src: root/etc/profile.d/mosix.sh, dst: /usr/share/mosix/etc/mosix.sh, packager: deb}
  - {src: /usr/share/mosix/mosix.py, dst: /usr/lib/python3/dist-packages/mosix.py, type: symlink, packager: deb}
scripts:
  preinstall: scripts/preinstall
  postinstall: scripts/postinstall
  preremove: scripts/preremove
  postremove: scripts/postremove
