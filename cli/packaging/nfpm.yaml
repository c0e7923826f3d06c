# The deb and the rpm. scripts/build sets the variables, and appends the installed files to contents.
name: pstorage
arch: ${ARCH}
version: ${PACKAGE_VERSION}
version_schema: none
release: 1
section: admin
priority: optional
maintainer: ${MAINTAINER}
license: Apache-2.0
umask: 0o022
description: |-
  replicated block storage over iSCSI, NBD and FUSE
  pstorage pools the disks of commodity servers into replicated block storage.
  This package contains all components: the metadata server, the chunk server,
  the front ends and the command-line tools.
# The names under which the guide installs each role.
provides:
  - pstorage-ctl
  - pstorage-libs-shared
  - pstorage-metadata-server
  - pstorage-chunk-server
  - pstorage-client
  - pstorage-iscsi
# It has programs of the same names.
conflicts:
  - ploop
recommends:
  - cryptsetup
  - e2fsprogs
  - smartmontools
suggests:
  - xfsprogs
scripts:
  postinstall: scripts/postinstall
  preremove: scripts/preremove
  postremove: scripts/postremove
overrides:
  deb:
    depends: [passwd]
    recommends: [cryptsetup-bin, e2fsprogs, fdisk, smartmontools]
  rpm:
    depends: [/bin/sh, /usr/sbin/groupadd, /usr/bin/timeout, /usr/bin/sed, /usr/bin/grep]
deb:
  compression: xz
contents:
  - {src: copyright, dst: /usr/share/doc/pstorage/copyright, packager: deb}
  - {src: lintian-overrides, dst: /usr/share/lintian/overrides/pstorage, packager: deb}
  - {src: ../../LICENSE, dst: /usr/share/doc/pstorage/LICENSE, type: license, packager: rpm}
