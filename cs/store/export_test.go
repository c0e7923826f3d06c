package store

import "slices"

// Knows tells whether the start with this token may have been the last one of this very store.
func (g Generation) Knows(token uint64) bool {
	return token != 0 && (token == g.Admitted || slices.Contains(g.Offered, token))
}
