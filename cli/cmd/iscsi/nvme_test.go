package iscsi_test

import (
	"regexp"
	"strings"
	"testing"

	"pstorage/cli/clitest"
	"pstorage/meta/targetpb"
)

func TestEachProtocolListsItsOwnTargets(t *testing.T) {
	s := clitest.OnHost(t)
	s.Play("create -n test1 -a 192.168.10.100")
	if r := s.Run("", "nvme", "create", "-n", "test1", "-a", "192.168.10.101"); r.Out != "NQN: nqn.2014-04.com.pstorage:test1\n" {
		t.Fatalf("%s%s", r.Out, r.Err)
	}
	s.Run("", "nvme", "ns-add", "-t", "test1", "-l", "1", "-s", "1G")
	s.Play("lun-add -t nqn.2014-04.com.pstorage:test1 -l 2 -s 1G") // as the console prints it
	if all := s.Targets.Targets; len(all[0].Luns) != 0 || len(all[1].Luns) != 2 {
		t.Errorf("targets: %v", all)
	}
	for command, other := range map[string]string{"iscsi": "nqn.", "nvme": "iqn."} {
		if r := s.Run("", command, "list"); !strings.Contains(r.Out, ":test1") || strings.Contains(r.Out, other) {
			t.Errorf("%s list:\n%s%s", command, r.Out, r.Err)
		}
	}
}

func TestAShortISCSINameMayLookLikeAnNQN(t *testing.T) {
	s := clitest.OnHost(t)
	s.Play("create -n nqn.2020-01.example -a 192.168.10.100", "lun-add -t nqn.2020-01.example -l 0 -s 1G")
	if x := s.Targets.Targets[0]; x.Name != "iqn.2014-04.com.pstorage:nqn.2020-01.example" || len(x.Luns) != 1 {
		t.Errorf("target: %v", x)
	}
}

func TestAnNVMeAccountNeedsAValidSecret(t *testing.T) {
	s := clitest.OnHost(t)
	if r := s.Run("a CHAP password\n", "nvme", "account-create", "-u", "db"); r.Code == 0 || !strings.Contains(r.Err, "gen-dhchap-key") {
		t.Errorf("exit %d, %s", r.Code, r.Err)
	}
}

func TestNamesOfTheOtherProtocolAreRefused(t *testing.T) {
	const initiator, host = "iqn.2027-01.com.example:a", "nqn.2027-01.com.example:a"
	s := clitest.OnHost(t)
	s.Run("", "nvme", "create", "-n", "a", "-a", "192.168.10.101", "-i", host)
	s.Play("create -n a -a 192.168.10.100 -i " + initiator)
	for _, command := range []string{
		"nvme create -n b -a 192.168.10.102 -i " + initiator,
		"nvme create -n " + initiator + " -a 192.168.10.103",
		"nvme set -t a -i " + initiator,
		"nvme set -t a --add-initiator " + initiator,
		"iscsi set -t a -i " + host,
	} {
		if r := s.Run("", strings.Fields(command)...); r.Code == 0 || !strings.Contains(r.Err, "NVMe") {
			t.Errorf("%s: exit %d, %s", command, r.Code, r.Err)
		}
	}
}

func TestTheDetailsOfATargetWarnOfALUNThatIsNotServed(t *testing.T) {
	s := clitest.OnHost(t)
	s.Play("create -n a -a 192.168.10.100")
	s.Targets.Targets[0].Sessions = []*targetpb.Session{{Initiator: "iqn.2027-01.com.example:a", Problem: "LUN 1: cannot open volume v"}}
	if r := s.ISCSI("", "list -t a"); r.Code != 0 || !strings.Contains(r.Err, "cannot open volume v") {
		t.Errorf("exit %d, %s", r.Code, r.Err)
	}
}

func TestWhatIsSaidAboutASubsystemHasTheTermsOfNVMe(t *testing.T) {
	s := clitest.OnHost(t)
	s.Run("", "nvme", "create", "-n", "a", "-a", "192.168.10.101")
	say := func(line, want string) {
		t.Helper()
		r := s.Run("", strings.Fields("nvme "+line)...)
		if said := r.Out + r.Err; !strings.Contains(said, want) || iscsiTerms.MatchString(said) {
			t.Errorf("nvme %s: want %q in\n%s", line, want, said)
		}
	}
	say("ns-add -t a -l 300 -s 1G", "")
	say("ns-add -t a -s 1G", "a namespace number is required")
	say("ns-add -t a -l 2 --volume v -s 1G", "a namespace on an existing volume")
	say("start -t a", "any host that can reach")
	s.Targets.Targets[0].Sessions = []*targetpb.Session{{Initiator: "nqn.2027-01.com.example:a", Isid: []byte{4: 1, 5: 2}}}
	say("sessions -t a", " 258\n")
	say("list", "NAMESPACES")
	say("list -t a", "Namespace: 300")
	say("list -t b", "subsystem nqn.2014-04.com.pstorage:b")
	say("stop -t a", "hosts still connected")
	say("ns-del -t a -l 300", "namespace 300")
	say("delete -t a", "subsystem")
}

var iscsiTerms = regexp.MustCompile(`(?i)\b(iscsi|scsi|luns?|targets?|initiators?|iqn|isid|log(ged)? (in|out))\b`)
