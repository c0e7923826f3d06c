// Package layouts sets up a cluster of three hosts in each network layout of itest/harness/hosts,
// as the manual says, and takes it through maintenance and faults while clients write. It needs
// root.
package layouts
