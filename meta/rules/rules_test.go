package rules

import (
	"os"
	"regexp"
	"testing"
)

func TestEachRuleHasItsOwnName(t *testing.T) {
	source, err := os.ReadFile("rules.go")
	if err != nil {
		t.Fatal(err)
	}
	variables := regexp.MustCompile(`(\w+) += define\(`).FindAllStringSubmatch(string(source), -1)
	if len(variables) != len(All()) {
		t.Fatalf("%d variables, %d rules", len(variables), len(All()))
	}
	for i, r := range All() {
		if r.String() != variables[i][1] {
			t.Errorf("%s is named %v", variables[i][1], r)
		}
		if !r.Has(r) || Set(0).Has(r) {
			t.Errorf("rule %v is missing from its own set, or in the empty one", r)
		}
	}
}

func TestASetHasExactlyItsRules(t *testing.T) {
	var set Set
	for i, added := range All() {
		set = set.With(added)
		for j, r := range All() {
			if set.overlaps(r) != (j <= i) || R3.With(added).overlaps(r) != (r == R3 || r == added) {
				t.Fatalf("%v is wrong in a set with %v", r, added)
			}
		}
	}
	both := R3.With(PackClean)
	if both != PackClean.With(R3).With(R3) || both.String() != "PackClean+R3" || R3.With(0) != R3 || Set(0).With(0) != 0 {
		t.Errorf("equal sets differ: %v", both)
	}
}

func TestTheOperatorOrNeverYieldsAnotherRule(t *testing.T) {
	for _, a := range All() {
		for _, b := range All() {
			if _, valid := (a | b).lookup(); valid != (a == b) {
				t.Fatalf("%v|%v is %v", a, b, a|b)
			}
		}
	}
	defer func() {
		if recover() == nil {
			t.Error("an invalid set does not panic")
		}
	}()
	if (R3 | PackClean).Has(PackPartial) {
		t.Error("another rule is left out")
	}
}
