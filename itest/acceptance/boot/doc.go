// Package boot boots guests from each front end, with the QEMU, libvirt and firmware of several
// releases of Debian. They run natively, in a root directory of their release.
//
// # Requirements
//
//   - boot-*: The libvirt and QEMU of Debian 12 and 13 boot a verifying guest over each front end,
//     with SeaBIOS and OVMF. libblkio and 12 DIMMs work. It needs root and mmdebstrap.
package boot
