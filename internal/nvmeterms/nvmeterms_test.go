package nvmeterms

import "testing"

const san = "nqn.2014-04.com.pstorage:target"

func TestTextsGetTheWordsAndCommandsOfNVMe(t *testing.T) {
	for text, want := range map[string]string{
		"target " + san + ": LUN 3: exists":                      "subsystem " + san + ": namespace 3: exists",
		"LUN 3 of " + san + " is online":                         "namespace 3 of " + san + " is online",
		"LUN 3 stays offline. An initiator can log in.":          "Namespace 3 stays offline. A host can connect.",
		"Target " + san + " is down. LUNs wait.":                 "Subsystem " + san + " is down. Namespaces wait.",
		"the target's LUNs need a CHAP account":                  "the subsystem's namespaces need a DH-HMAC-CHAP account",
		"log the initiators out first":                           "disconnect the hosts first",
		"move the target (iscsi move)":                           "move the subsystem (pstorage nvme move)",
		`run "pstorage iscsi lun-del" or "pstorage-iscsi list".`: `run "pstorage nvme ns-del" or "pstorage nvme list".`,
	} {
		if got := Reword(text); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
		if again := Reword(want); again != want {
			t.Errorf("%q is changed again to %q", want, again)
		}
	}
}

func TestNamesStayAsTheyAre(t *testing.T) {
	for _, text := range []string{"volume target is kept", "on host initiator", "vms/target", "target/db", "target.img", "target@daily",
		"--add-initiator", "iscsi:" + san, "iscsi/" + san + "/1", "targetd --iscsi ADDRESS"} {
		if got := Reword(text); got != text {
			t.Errorf("%q becomes %q", text, got)
		}
	}
}

func TestOnlyMessagesAboutNVMeAreReworded(t *testing.T) {
	for text, want := range map[string]string{
		"a LUN of target " + san:                          "a namespace of subsystem " + san,
		"a LUN of a target":                               "a LUN of a target",
		"target iqn.2014-04.com.pstorage:nqn.2020-01.old": "target iqn.2014-04.com.pstorage:nqn.2020-01.old",
	} {
		if got := Message(text); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}
