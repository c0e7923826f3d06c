package fsm

import "pstorage/meta/fsm/fsmpb"

// automationLevel: the state has API tokens, idempotency keys, tasks and reusable join tokens, and
// commands can have preconditions.
const automationLevel = 12

// usesAutomation reports whether a command needs automationLevel.
func usesAutomation(c *fsmpb.Command) bool {
	switch c.Command.(type) {
	case *fsmpb.Command_CreateApiToken, *fsmpb.Command_RevokeApiToken, *fsmpb.Command_ClaimKey, *fsmpb.Command_CompleteKey,
		*fsmpb.Command_StartTask, *fsmpb.Command_UpdateTask:
		return true
	}
	token := c.GetAddToken().GetToken()
	return c.Precondition != nil || len(c.GetRequest().GetClaim()) > 0 || token.GetReusable() || token.GetUses() > 0
}

// applyAutomation executes the commands for API tokens, tenants, idempotency keys and tasks.
func (tx *txn) applyAutomation(c *fsmpb.Command) (any, error) {
	switch c := c.Command.(type) {
	case *fsmpb.Command_CreateApiToken:
		return tx.createAPIToken(c.CreateApiToken)
	case *fsmpb.Command_RevokeApiToken:
		return nil, tx.revokeAPIToken(c.RevokeApiToken)
	case *fsmpb.Command_ClaimKey:
		return tx.claimKey(c.ClaimKey)
	case *fsmpb.Command_CompleteKey:
		return tx.completeKey(c.CompleteKey)
	case *fsmpb.Command_StartTask:
		return tx.startTask(c.StartTask)
	case *fsmpb.Command_UpdateTask:
		return tx.updateTask(c.UpdateTask)
	case *fsmpb.Command_SetTenantLimits:
		return nil, tx.setTenantLimits(c.SetTenantLimits)
	}
	tx.err = ErrNewer
	return nil, tx.err
}

// CheckTerms returns the error with which a command would be refused now because of its
// precondition, or of the idempotency key that it is a step of. Either may be absent.
func (v *View) CheckTerms(claim, nonce []byte, p *fsmpb.Precondition) error {
	if err := v.checkLevel(&fsmpb.Command{Precondition: p, Request: &fsmpb.Request{Claim: claim}}); err != nil {
		return err
	}
	if len(claim) > 0 {
		if _, err := v.openClaim(claim, nonce); err != nil {
			return err
		}
	}
	return v.checkPrecondition(p)
}
