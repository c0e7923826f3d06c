package main

import (
	"os"
	"reflect"
	"testing"

	"pstorage/itest/harness/effort"
)

func TestOnlyNewAndChangedTestsAreRepeated(t *testing.T) {
	effort.Tools(t, "git")
	t.Chdir(t.TempDir())
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	write := func(file, functions string) { must(os.WriteFile(file, []byte("package p\n"+functions), 0o644)) }
	run := func(args ...string) {
		_, err := git(append([]string{"-c", "user.name=test", "-c", "user.email=test@example.com"}, args...)...)
		must(err)
	}
	commit := func() {
		run("add", ".")
		run("commit", "--quiet", "--message=change")
	}
	run("init", "--quiet", "--initial-branch=main")
	must(os.Mkdir("p", 0o755))
	write("p/a_test.go", "func TestSame() {}\nfunc TestEdited() {}\n")
	write("p/b_test.go", "func TestMoved() {}\nfunc TestDeleted() {}\n")
	commit()

	run("switch", "--quiet", "--create", "work")
	write("p/a_test.go", "func TestMoved() {}\nfunc TestSame() {}\nfunc TestEdited() { helper() }\nfunc helper() {}\n")
	must(os.Remove("p/b_test.go"))
	commit()
	write("p/c_test.go", "func TestMain() {}\nfunc TestUntracked() {}\n")

	got, err := changedTests(&runner{base: "main"})
	if want := (selection{"p": {"TestEdited", "TestUntracked"}}); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}
