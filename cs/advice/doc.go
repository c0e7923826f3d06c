// Package advice looks at the disks of a host before they get chunk servers: it warns of what would
// cost data or speed, and divides SSDs among write journals and a read cache.
//
// # DESIGN
//
// Invariant: advice never fails a command. What cannot be found out gives no warning. The package
// changes nothing but a temporary file of its own, and has no goroutines.
package advice
