package view

import (
	"fmt"
	"testing"

	"pstorage/meta/config"
)

func TestEveryParameterHasItsWords(t *testing.T) {
	shown, described := 0, 0
	for _, group := range Settings(config.All(nil), nil) {
		for _, s := range group.Settings {
			needsUnit := s.allowed.Max > 1
			if shown++; s.Title == s.Name || s.Explanation == "" || s.Allowed() == "" || needsUnit && s.Unit == "" || s.Modified() {
				t.Errorf("%s needs a title, an explanation and a unit in settingGroups: %+v", s.Name, s)
			}
			for _, choice := range s.Choices() {
				if err := config.Check(s.Name, choice.Value); err != nil {
					t.Error(err)
				}
			}
		}
	}
	for _, group := range settingGroups {
		described += len(group.settings)
	}
	if all := len(config.All(nil)); shown != all || described != all {
		t.Errorf("of %d parameters, %d are shown and %d described", all, shown, described)
	}
}

func TestValuesAreShownWithTheirUnits(t *testing.T) {
	for _, c := range [][3]string{
		{"mds.wd.offline_tout", "90", "90 seconds true"}, {"mds.wd.offline_tout", "5min", "5 minutes false"}, {"mds.wd.maintenance_tout", "0", "never true"},
		{"mds.wd.verify_rate", "33554432", "32 MiB/s false"}, {"mds.wd.recovery_rate", "0", "unlimited false"}, {"mds.alloc.headroom", "0", "0% true"},
		{"mds.wd.verify_chunks", "1", "1 replica per minute true"}, {"encryption.required", "off", "off false"}, {"encryption.required", "1", "on true"},
		{"ha.mode", "spare", "spare true"}, {config.Back, "", "not set false"}, {config.Back, "10.0.0.0/8", "10.0.0.0/8 true"},
	} {
		s := NewSetting(c[0], c[1])
		expect(t, fmt.Sprint(s.Text(), " ", s.Modified()), c[2])
	}
	groups := Settings(map[string]string{"later.parameter": "7", "ha.mode": "spare"}, NewSearch("later"))
	if len(groups) != 1 || groups[0].Settings[0].Title != "later.parameter" || groups[0].Settings[0].Text() != "7" {
		t.Errorf("a parameter of a later version: %+v", groups)
	}
}
