// Package proxmox tests the Proxmox VE plugin.
//
// # Requirements
//
//   - proxmox, proxmox-kernel: The Proxmox VE plugin works with the modules of Proxmox VE and with
//     a real kernel.
package proxmox
