// Package proxmox tests the Proxmox VE storage plugin against a real cluster, with stand-ins for
// the modules of Proxmox VE.
package proxmox
