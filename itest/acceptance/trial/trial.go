// Package trial has what the acceptance tests share: their options, and ways to start clusters and
// guests.
package trial

import (
	"context"
	"fmt"
)

// Trial is one acceptance test. The text that it returns is printed after its name.
type Trial struct {
	Name string
	Run  func(context.Context) (string, error)
}

// TooSlow is the error of a trial that found no fault but was too slow. Its directory, which has
// gigabytes, is not kept, as it explains nothing.
type TooSlow struct{ Err error }

func (e TooSlow) Error() string { return e.Err.Error() }

// PrintDetail prints a line of a trial's progress.
func PrintDetail(line string) { fmt.Println("      " + line) }
