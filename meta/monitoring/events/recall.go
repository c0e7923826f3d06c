package events

import (
	"cmp"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/monitoring/health"
)

// inheritance is how long a new leader may take to find the conditions of the last one. Those that
// it finds later have just begun.
const inheritance = time.Minute

// Recaller returns a function for health.Board.Recall, so that the age of a condition outlasts a
// leader. Objects that share an event get the time of that event.
func Recaller() func(*fsm.View, health.Identity) time.Time {
	elected := time.Now()
	var began map[key]time.Time
	return func(v *fsm.View, id health.Identity) time.Time {
		if time.Since(elected) > inheritance {
			return time.Time{}
		}
		if began == nil {
			began = map[key]time.Time{}
			for _, s := range v.StandingConditions() {
				began[key{s.Code, s.Kind, s.Object}] = time.UnixMilli(s.Since)
			}
		}
		code := id.Code.String()
		return cmp.Or(began[key{code, id.Kind, objectKey([]string{id.Object})}], began[key{code, id.Kind, ""}])
	}
}
