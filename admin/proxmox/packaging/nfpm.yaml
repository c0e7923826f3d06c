# The deb of the Proxmox VE plugin. cli/packaging/scripts/build sets the variables.
name: pstorage-proxmox
arch: all
version: ${PACKAGE_VERSION}
version_schema: none
release: 1
section: admin
priority: optional
maintainer: ${MAINTAINER}
license: Apache-2.0
umask: 0o022
description: |-
  pstorage storage plugin for Proxmox VE
  The plugin stores the disks of Proxmox VE virtual machines and containers as
  volumes in a pstorage cluster.
depends:
  - pstorage (>= ${PACKAGE_EPOCH}:${PACKAGE_VERSION})
  - libpve-storage-perl (>= 8)
  - libjson-perl
  - lvm2
  - systemd
scripts:
  postinstall: postinstall
  preremove: preremove
deb:
  compression: xz
  triggers:
    # The daemons of Proxmox VE reload their modules on this trigger.
    activate_noawait: [pve-api-updates]
contents:
  - {src: ../PVE/Storage/Custom/*.pm, dst: /usr/share/perl5/PVE/Storage/Custom/}
  - {src: ../PVE/Storage/Custom/PStorage/*.pm, dst: /usr/share/perl5/PVE/Storage/Custom/PStorage/}
  - {src: lvm-filter, dst: /usr/lib/pstorage-proxmox/lvm-filter}
  - {src: 59-pstorage-proxmox.rules, dst: /usr/lib/udev/rules.d/59-pstorage-proxmox.rules}
  - {src: ../../../cli/packaging/copyright, dst: /usr/share/doc/pstorage-proxmox/copyright}
