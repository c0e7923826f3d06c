package meta

import "testing"

// A script that founds a cluster asks for a token as soon as the cluster answers.
func TestANewClusterHasItsAuthorityBeforeItAnswers(t *testing.T) {
	s := leads(t, found(t, 1).up()...)
	if len(s.protection.now.Load().Certificate) == 0 {
		t.Error("the first leader serves without a certificate authority")
	}
}
