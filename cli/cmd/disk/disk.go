// Package disk has the commands that add, replace, remove and encrypt disks: disk, disk-key, unlock
// and require-encryption.
package disk
