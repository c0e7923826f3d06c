// Package shell quotes users' text for commands that a POSIX shell will read.
package shell

import "strings"

// Quote returns a word that the shell reads as exactly this text.
func Quote(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }
