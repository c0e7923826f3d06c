package sessions

import "pstorage/meta/fsm"

// MayHaveDiverged reports whether replicas written by an old version are still to be compared.
func MayHaveDiverged(state State) (may bool) {
	err := state.View(func(v *fsm.View) error {
		may = v.ScrubState().Uncompared
		return nil
	})
	return may || err != nil
}
