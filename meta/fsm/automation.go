package fsm

import "pstorage/meta/fsm/fsmpb"

// automationLevel: the state has API tokens, idempotency keys, tasks and reusable join tokens, and
// commands can have preconditions.
const automationLevel = 12

// CheckTerms returns the error with which a command would be refused now because of its
// precondition, or of the idempotency key that it is a step of. Either may be absent.
func (v *View) CheckTerms(claim, nonce []byte, p *fsmpb.Precondition) error {
	if err := v.checkLevel(&fsmpb.Command{Precondition: p, Request: &fsmpb.Request{Claim: claim}}); err != nil {
		return err
	}
	if len(claim) > 0 {
		if _, err := (claimTable{v.txn}).getOpen(claim, nonce); err != nil {
			return err
		}
	}
	return v.checkPrecondition(p)
}
