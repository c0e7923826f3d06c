package fsm

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	bolt "go.etcd.io/bbolt"
	"google.golang.org/protobuf/reflect/protoreflect"

	"pstorage/meta/fsm/fsmpb"
)

// releasedLevel is the level of the last release. After a release, raise it and run the tests with
// -update.
const releasedLevel = 15

var commandType = (&fsmpb.Command{}).ProtoReflect().Descriptor()

// emptyCommand returns a command whose message has no field set.
func emptyCommand(field protoreflect.FieldDescriptor) *fsmpb.Command {
	c := &fsmpb.Command{}
	c.ProtoReflect().Mutable(field)
	return c
}

func TestEveryCommandHasAnExecutor(t *testing.T) {
	b, fields := newBench(t), commandType.Oneofs().Get(0).Fields()
	if len(executors) != fields.Len() {
		t.Errorf("%d executors for %d commands", len(executors), fields.Len())
	}
	rollBack := errors.New("roll back")
	for i := range fields.Len() {
		field := fields.Get(i)
		if executors[field.Name()] == nil {
			t.Errorf("%s has no row in commands.go", field.Name())
			continue
		}
		err := b.db.Update(func(btx *bolt.Tx) (err error) {
			defer func() {
				if r := recover(); r != nil { // the executor is for another message
					err = fmt.Errorf("%v", r)
				}
			}()
			_, _ = open(btx).execute(emptyCommand(field)) // most are invalid
			return rollBack
		})
		if err != rollBack {
			t.Errorf("%s: %v", field.Name(), err)
		}
	}
}

// fieldsBelow returns the fields that can occur in a message at any depth. It follows only those
// that need at most a level.
func fieldsBelow(root protoreflect.MessageDescriptor, level uint64) (all []protoreflect.FieldDescriptor) {
	seen := map[protoreflect.FullName]bool{}
	var visit func(protoreflect.MessageDescriptor)
	visit = func(m protoreflect.MessageDescriptor) {
		if m == nil || seen[m.FullName()] {
			return
		}
		seen[m.FullName()] = true
		for i := range m.Fields().Len() {
			field := m.Fields().Get(i)
			if all = append(all, field); fieldLevel(field) <= level {
				visit(field.Message())
			}
		}
	}
	visit(root)
	return all
}

// A released server stops at a field that it does not know, so a new field must have a number that
// keeps it out of the log until all servers are upgraded.
func TestNewFieldsHaveTheNumbersOfANewLevel(t *testing.T) {
	const path = "testdata/released-fields.txt"
	numbers := map[protoreflect.FullName][]protoreflect.FieldNumber{}
	for _, field := range fieldsBelow(commandType, releasedLevel) {
		if message := field.ContainingMessage().FullName(); fieldLevel(field) <= releasedLevel {
			numbers[message] = append(numbers[message], field.Number())
		}
	}
	var lines []string
	for _, message := range slices.Sorted(maps.Keys(numbers)) {
		lines = append(lines, fmt.Sprintln(message, slices.Sorted(slices.Values(numbers[message]))))
	}
	if *update {
		if err := os.WriteFile(path, []byte(strings.Join(lines, "")), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	released, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	first := firstNumbered + (releasedLevel+1-numberedLevel)*numbersPerLevel
	for _, line := range lines {
		if !strings.Contains(string(released), line) {
			t.Errorf("%s differs from the released fields in %s; number new fields from %d", strings.TrimSpace(line), path, first)
		}
	}
}

func TestEveryFieldHasALevelThatIsChecked(t *testing.T) {
	for _, field := range fieldsBelow(commandType, Level) {
		if fieldLevel(field) > Level {
			t.Errorf("%s needs level %d, but Level is %d", field.FullName(), fieldLevel(field), Level)
		}
	}
	commands := commandType.Oneofs().Get(0).Fields()
	for i := range commands.Len() {
		c := emptyCommand(commands.Get(i))
		if c.Moment = (&fsmpb.Moment{}); levelByNumbers(c) > 0 {
			continue
		}
		for _, field := range fieldsBelow(commands.Get(i).Message(), Level) {
			if field.ContainingMessage().Name() == "Change" { // see TestEachFieldOfAChangeNeedsItsLevel
				continue
			}
			if fieldLevel(field) > numberedLevel { // SweptBlock.bits is only set for shards, which need that level
				t.Errorf("%s needs a level, but levelByNumbers skips the command %s", field.FullName(), commands.Get(i).Name())
			}
		}
	}
}

func TestEachFieldOfAChangeNeedsItsLevel(t *testing.T) {
	fields := (*fsmpb.Change)(nil).ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		field, change := fields.Get(i), &fsmpb.Change{}
		if fieldLevel(field) == 0 {
			continue
		}
		switch m := change.ProtoReflect(); {
		case field.IsList():
			list := m.Mutable(field).List()
			list.Append(list.NewElement())
		case field.Kind() == protoreflect.BoolKind:
			m.Set(field, protoreflect.ValueOfBool(true))
		case field.Kind() == protoreflect.Uint32Kind:
			m.Set(field, protoreflect.ValueOfUint32(1))
		default:
			t.Fatalf("the test cannot set %s", field.FullName())
		}
		c := &fsmpb.Alter{Files: []*fsmpb.FileChanges{{}, {Changes: []*fsmpb.Change{{}, change}}}}
		if got, want := LevelOf(&fsmpb.Command{Command: &fsmpb.Command_Alter{Alter: c}}), fieldLevel(field); got != want {
			t.Errorf("%v needs level %d, want %d", change, got, want)
		}
	}
}

func TestRemovingAnAttributeNeedsTheLevelOfItsField(t *testing.T) {
	for name, want := range map[string]uint64{"replicas": InheritLevel, "compression": InheritLevel, "write-cache": WriteCacheLevel} {
		c := &fsmpb.SetAttributes{Inherit: []string{"tier", name}}
		if got := LevelOf(&fsmpb.Command{Command: &fsmpb.Command_SetAttributes{SetAttributes: c}}); got != want {
			t.Errorf("%s: level %d, want %d", name, got, want)
		}
	}
}
