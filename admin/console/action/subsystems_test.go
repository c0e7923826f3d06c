package action

import (
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"pstorage/admin"
)

const subsystem = "nqn.2014-04.com.pstorage:san"

func TestTheCommandsForASubsystemAreThoseOfNVMe(t *testing.T) {
	for form, want := range map[string]string{
		"create-target?name=san&protocol=NVMe/TCP":             "pstorage nvme create -n san",
		"create-target?name=" + subsystem:                      "pstorage iscsi create -n " + subsystem,
		"offline-lun?lun=1&target=" + subsystem:                "pstorage nvme ns-set --offline -t " + subsystem,
		"switch?snapshot=lun-a@s&lun=1&target=" + subsystem:    "lun-a@s\npstorage nvme ns-set -t " + subsystem,
		"serve-iscsi?volume=db&group=g&name=nqn.2020-01.other": "pstorage iscsi lun-add",
	} {
		id, query, _ := strings.Cut(form, "?")
		values, _ := url.ParseQuery(query)
		if got := Find(id).Line(Site{}, values); !strings.Contains(got, want) {
			t.Errorf("%s:\n%s\nwant\n%s", form, got, want)
		}
	}
}

func TestOnlyTheChoiceOfNVMeCreatesASubsystem(t *testing.T) {
	s := newSession(t)
	created := s.do(step{form: "create-target?name=san&protocol=NVMe/TCP&address=127.0.0.1", says: "NQN: " + subsystem})
	if want := "/target?name=" + url.QueryEscape(subsystem); created.Next != want {
		t.Errorf("the next page is %s, want %s", created.Next, want)
	}
	s.do(step{form: "create-target?name=t&protocol=fc&address=127.0.0.2", code: admin.Invalid})
	s.do(step{form: "create-target?name=nqn.2020-01.old&address=127.0.0.2", says: "IQN: iqn.2014-04.com.pstorage:nqn.2020-01.old"})

	s.doAll("create?name=a&size=1G&replicas=1", "create?name=b&size=1G&replicas=1")
	fields := s.open("serve-iscsi?volume=a").Fields
	offered := fields[slices.IndexFunc(fields, func(f Field) bool { return f.Name == "target" })].Choices
	if !slices.Equal(offered, []string{"", "nqn.2020-01.old"}) {
		t.Errorf("Serve over iSCSI offers %q", offered)
	}
	s.do(step{form: "serve-iscsi?volume=a&initiators=iqn.a&target=" + subsystem, code: admin.NotFound})
	s.do(step{form: "serve-iscsi?volume=a&initiators=iqn.a&target=nqn.2020-01.old", says: "of iqn.2014-04.com.pstorage:nqn.2020-01.old"})
	s.do(step{form: "serve-iscsi?volume=b&initiators=iqn.a&name=nqn.2020-01.new&address=127.0.0.3", says: "of iqn.2014-04.com.pstorage:nqn.2020-01.new"})
}

func TestFormsAndDialogsForASubsystemHaveTheTermsOfNVMe(t *testing.T) {
	values := url.Values{"target": {subsystem}, "lun": {"1"}}
	iscsiTerms := regexp.MustCompile(`(?i)\b(luns?|targets?|initiators?|iqns?|log(s|ged)? (in|out))\b`)
	for _, a := range All() {
		if !slices.ContainsFunc(a.Fields, func(f Field) bool { return f.Name == target.Name && f.Kind == Given }) {
			continue
		}
		described, fields := a.Describe(values, a.Fields)
		texts := []string{a.Heading(values), described.About, described.Button}
		for _, f := range fields {
			texts = append(texts, f.Label, f.Hint, f.Example)
		}
		if all := strings.Join(texts, "\n"); iscsiTerms.MatchString(all) {
			t.Errorf("%s:\n%s", a.ID, all)
		}
	}
	s := newSession(t)
	s.doAll("create-target?name=san&protocol=NVMe/TCP&address=127.0.0.1")
	s.do(step{form: "edit-target?addresses=127.0.0.2&target=" + subsystem, says: "updated subsystem " + subsystem})
}
