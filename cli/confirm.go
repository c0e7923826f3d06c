package cli

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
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

// answer asks the user a question.
func (a *app) answer(question string) (yes bool, err error) {
	if a.ask != nil {
		return a.ask(question), nil
	}
	fmt.Fprintf(a.err, "%s [y/N] ", question)
	answer, err := bufio.NewReader(a.in).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return false, err
	}
	answer = strings.ToLower(strings.TrimSpace(answer))
	return answer == "y" || answer == "yes", nil
}

// maxPassword limits the size of a password file, in case a wrong path names a large one.
const maxPassword = 1024

// password reads a password from a file or, if ask is set, from the terminal, twice for a new one.
// Otherwise it returns "".
func (a *app) password(ask bool, file string, isNew bool) (string, error) {
	switch {
	case file != "":
		return readPasswordFile(file)
	case !ask:
		return "", nil
	case !a.interactive:
		return "", usagef("-p asks for the password, but there is no terminal: give --password-file")
	}
	first, err := a.prompt("Please enter password for cluster: ")
	if err != nil {
		return "", err
	}
	if !isNew {
		return checkPassword(first)
	}
	second, err := a.prompt("Verify password: ")
	if err != nil {
		return "", err
	}
	if !bytes.Equal(first, second) {
		return "", usagef("the two passwords differ")
	}
	return checkPassword(first)
}

func (a *app) prompt(text string) ([]byte, error) {
	if a.askPassword != nil {
		return a.askPassword(), nil
	}
	fmt.Fprint(a.err, text)
	defer fmt.Fprintln(a.err)
	return a.readPassword()
}

func readPasswordFile(path string) (string, error) {
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer file.Close()
	text, err := io.ReadAll(io.LimitReader(file, maxPassword+2))
	if err != nil {
		return "", err
	}
	return checkPassword(bytes.TrimRight(text, "\r\n"))
}

func checkPassword(text []byte) (string, error) {
	if len(text) == 0 || len(text) > maxPassword {
		return "", usagef("a password has 1 to %d bytes", maxPassword)
	}
	return string(text), nil
}
