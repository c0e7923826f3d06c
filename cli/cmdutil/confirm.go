package cmdutil

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strings"
)

// Confirm asks before something is destroyed. Without a terminal nobody can answer, so it fails;
// the message still says what would be lost.
func (env *Env) Confirm(question, flags string) error {
	if !env.Interactive {
		fmt.Fprintln(env.Err, question)
		return Coded(ExitRefused, fmt.Errorf("not confirmed, and there is no terminal to ask on: give %s if you mean it", flags))
	}
	yes, err := env.answer(question)
	if err == nil && !yes {
		return Coded(ExitRefused, errors.New("not confirmed; nothing was done"))
	}
	return err
}

// MaxAnswer bounds a line that the user types, in bytes.
const MaxAnswer = 4096

// answer asks the user a question.
func (env *Env) answer(question string) (yes bool, err error) {
	fmt.Fprintf(env.Err, "%s [y/N] ", question)
	answer, err := bufio.NewReader(io.LimitReader(env.In, MaxAnswer)).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return false, err
	}
	answer = strings.ToLower(strings.TrimSpace(answer))
	return answer == "y" || answer == "yes", nil
}
