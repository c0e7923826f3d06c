package decide

// Modes returns all modes, the default first.
func Modes() []Mode { return []Mode{RoundRobin, Spare, LeastLoaded} }
