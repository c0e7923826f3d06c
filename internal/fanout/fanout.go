// Package fanout runs numbered steps concurrently.
package fanout

import "sync"

// Run calls f for 0 to n-1, with at most width calls at once. It makes all calls, and returns the
// error of the lowest that has failed. A single call needs no goroutine.
func Run(n, width int, f func(i int) error) error {
	if n == 0 {
		return nil
	}
	if n == 1 {
		return f(0)
	}
	errs := make([]error, n)
	next := make(chan int)
	var wg sync.WaitGroup
	for range min(n, width) {
		wg.Go(func() {
			for i := range next {
				errs[i] = f(i)
			}
		})
	}
	for i := range n {
		next <- i
	}
	close(next)
	wg.Wait()
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}
