package recovery

import "pstorage/meta/chunks/sessions"

// condition is the state of one replica in sync.
type condition struct {
	server uint32
	up     bool
	gone   bool // dropped by force: it does not come back, and is not waited for
	level  sessions.Health
	crash  sessions.Crash
	torn   bool // its journal ended in an incomplete record
}

// freshness says which writes a replica is known to have. Lower is fresher. A set of values is
// their sum.
type freshness uint8

const (
	current  freshness = 1 << iota // every acknowledged write
	flushed                        // every flushed write: its operating system has failed
	outdated                       // none for certain: it comes from an old copy of the server's directory

	anyFreshness = current | flushed | outdated
)

// damage says what is wrong with a replica's files. A set of values is their sum.
type damage uint8

const (
	intact   damage = 1 << iota // no damage is known
	refused                     // its clearing has failed while another member could still be tried
	partial                     // some blocks or files are corrupt or missing
	unusable                    // it has no replica, or its clearing has failed even as a last resort
)

// cause returns why the replica is unverified, or sessions.Sound.
func (c condition) cause() sessions.Health {
	switch c.level {
	case sessions.ProcessDied, sessions.MachineDied, sessions.Outdated:
		return c.level
	}
	return c.crash.Cause
}

// unverified reports whether the replica must be cleared before it can serve or be repaired.
func (c condition) unverified() bool { return c.cause() != sessions.Sound }

func (c condition) freshness() freshness {
	switch c.cause() {
	case sessions.MachineDied:
		return flushed
	case sessions.Outdated:
		return outdated
	}
	return current
}

func (c condition) damage() damage {
	switch {
	case c.crash.Unusable, c.level == sessions.Missing && !c.unverified():
		return unusable
	case c.level >= sessions.Missing:
		return partial
	case c.level == sessions.Unreadable:
		return refused
	}
	return intact
}

// sound reports whether a replica can serve, and no damage is known.
func (c condition) sound() bool { return c.up && !c.gone && !c.unverified() && c.damage() == intact }

// verified reports whether a replica is sound, or can be repaired in place.
func (c condition) verified() bool { return !c.unverified() && c.damage() != unusable }

// salvageable reports whether a replica has lost blocks, but has every flushed write in the others.
func (c condition) salvageable() bool {
	return c.freshness() != outdated && (c.damage() == partial || c.damage() == unusable && c.unverified())
}

// serversOf returns the servers of the members that match.
func serversOf(members []condition, match func(condition) bool) (servers []uint32) {
	for _, c := range members {
		if match(c) {
			servers = append(servers, c.server)
		}
	}
	return servers
}
