package reservation

// The service actions and limits of SANITIZE (SBC-3), as the saved state has them.
const (
	overwrite, blockErase = 1, 2

	maxPasses  = 31
	maxPattern = 4096
)

// Sanitization is a SANITIZE operation that is under way or has failed. It is saved with the
// reservations of the volume.
type Sanitization struct {
	Action       byte // service action; 0: there is none
	Unrestricted bool // AUSE: EXIT FAILURE MODE ends the failure
	Failed       bool
	Passes       byte // over the medium
	Invert       bool // invert the pattern in every other pass; the last pass writes it as it is
	Pattern      []byte

	Pass byte  // passes that are done
	Done int64 // bytes of the next pass that are done, durably
}

// Valid reports whether a logical unit can have saved it.
func (s *Sanitization) Valid() bool {
	switch s.Action {
	case 0:
		return s.Passes == 0 && s.Pass == 0 && s.Done == 0 && len(s.Pattern) == 0
	case blockErase:
		return s.Passes == 1 && s.Pass <= 1 && s.Done >= 0 && len(s.Pattern) == 0
	case overwrite:
		return s.Passes > 0 && s.Passes <= maxPasses && s.Pass <= s.Passes && s.Done >= 0 && len(s.Pattern) > 0 && len(s.Pattern) <= maxPattern
	}
	return false
}

// Active reports whether there is work left.
func (s *Sanitization) Active() bool { return s.Action != 0 && !s.Failed }
