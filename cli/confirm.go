package cli

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strings"
)

// confirm asks before something is destroyed. Without a terminal nobody can answer, so it fails;
// the message still says what would be lost.
func (a *app) confirm(question, flags string) error {
	if !a.interactive {
		fmt.Fprintln(a.err, question)
		return coded(exitRefused, fmt.Errorf("not confirmed, and there is no terminal to ask on: give %s if you mean it", flags))
	}
	yes, err := a.answer(question)
	if err == nil && !yes {
		return coded(exitRefused, errors.New("not confirmed; nothing was done"))
	}
	return err
}

// maxAnswer bounds a line that the user types, in bytes.
const maxAnswer = 4096

// answer asks the user a question.
func (a *app) answer(question string) (yes bool, err error) {
	if a.ask != nil {
		return a.ask(question), nil
	}
	fmt.Fprintf(a.err, "%s [y/N] ", question)
	answer, err := bufio.NewReader(io.LimitReader(a.in, maxAnswer)).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return false, err
	}
	answer = strings.ToLower(strings.TrimSpace(answer))
	return answer == "y" || answer == "yes", nil
}
