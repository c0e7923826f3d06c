package position

// IsZero tells whether nothing is known.
func (p Position) IsZero() bool { return p == Position{} }
