package metapb

// Votes reports whether a metadata server counts toward the quorum.
func (m *Mds) Votes() bool { return !m.GetNonvoter() && m.GetState() != Mds_JOINING }
