// Command pstorage is the whole product in one binary: the daemons, the administrator's tools, and
// a complete cluster in one process (pstorage up). Package cli has the commands.
package main

import (
	"os"

	"pstorage/cli"
)

// version is set by the linker.
var version string

func main() { os.Exit(cli.Main(version)) }
