package cmdutil

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"pstorage/admin"
	"pstorage/internal/nvmeterms"
	"pstorage/internal/smallfile"
)

// Confirm asks before something is destroyed. Without a terminal nobody can answer, so it fails;
// the message still says what would be lost.
func (env *Env) Confirm(question, flags string) error {
	question = nvmeterms.Message(question)
	if !env.Interactive {
		fmt.Fprintln(env.Err, question)
		return Coded(ExitRefused, fmt.Errorf("not confirmed, and there is no terminal to prompt on; use %s to proceed", flags))
	}
	yes, err := env.answer(question)
	if err == nil && !yes {
		return Coded(ExitRefused, errors.New("not confirmed; nothing was changed"))
	}
	return err
}

// MaxAnswer bounds a line that the user types, in bytes.
const MaxAnswer = 4096

// answer asks the user a question.
func (env *Env) answer(question string) (yes bool, err error) {
	fmt.Fprintf(env.Terminal(), "%s [y/N] ", question)
	answer, err := bufio.NewReader(io.LimitReader(env.In, MaxAnswer)).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return false, err
	}
	answer = strings.ToLower(strings.TrimSpace(answer))
	return answer == "y" || answer == "yes", nil
}

const (
	// maxPassword is the length of the longest password, in bytes.
	maxPassword = 1024
	// maxPasswordFile allows for UTF-16 and trailing blank lines.
	maxPasswordFile = 4 * maxPassword
)

// Passwords are the readings of one password that a user gave. The first is for a new cluster.
type Passwords []string

// Try calls attempt with each reading in turn, until one is not refused as wrong.
func (p Passwords) Try(attempt func(password string) error, wrong func(error) bool) (err error) {
	for _, password := range p {
		if err = attempt(password); !wrong(err) {
			break
		}
	}
	return err
}

// Password reads a password from a file or, if ask is set, from the terminal, twice for a new one.
// Otherwise it returns the empty one.
func (env *Env) Password(ask bool, file string, isNew bool) (p Passwords, err error) {
	switch {
	case file != "":
		p, err = ReadPasswordFile(file)
	case ask:
		p, err = env.typedPassword(isNew)
	default:
		return Passwords{""}, nil
	}
	if err == nil && isNew { // an existing cluster may have a blank password
		err = admin.RefuseBlank(p[0])
	}
	if err != nil {
		return nil, err
	}
	return p, nil
}

func (env *Env) typedPassword(isNew bool) (Passwords, error) {
	if !env.Interactive {
		return nil, Usagef("cannot prompt for the password without a terminal; use --password-file")
	}
	password, err := env.prompt("Please enter password for cluster: ", isNew)
	if err != nil {
		return nil, err
	}
	return checkPasswords(password)
}

// prompt asks for a password on the terminal. With verify, it has to be typed a second time.
func (env *Env) prompt(text string, verify bool) (string, error) {
	fmt.Fprint(env.Terminal(), text)
	password, err := env.ReadPassword()
	fmt.Fprintln(env.Terminal())
	if err != nil || !verify {
		return string(password), err
	}
	again, err := env.prompt("Verify password: ", false)
	if err == nil && again != string(password) {
		err = Usagef("the passwords do not match")
	}
	return again, err
}

// ReadPasswordFile returns the file's text without a byte order mark and trailing white space. The
// other readings keep them: a typed password may end in a space, and clusters created by older
// versions have the file's bytes as their password.
func ReadPasswordFile(path string) (Passwords, error) {
	data, err := smallfile.Read(path, maxPasswordFile)
	if errors.Is(err, smallfile.ErrTooLarge) {
		return nil, Usagef("%s: the password must be 1 to %d bytes long", path, maxPassword)
	}
	if err != nil {
		return nil, err
	}
	text := strings.TrimRight(smallfile.Decode(data), "\r\n")
	return checkPasswords(strings.TrimRight(text, " \t\r\n"), text, string(bytes.TrimRight(data, "\r\n")))
}

func checkPasswords(readings ...string) (Passwords, error) {
	valid := slices.DeleteFunc(slices.Compact(readings), func(p string) bool { return p == "" || len(p) > maxPassword })
	if len(valid) == 0 {
		return nil, Usagef("the password must be 1 to %d bytes long", maxPassword)
	}
	return valid, nil
}

// NewSecret asks twice for a new secret. Without a terminal it calls secretLine.
func (env *Env) NewSecret(limit int64) (string, error) {
	if !env.Interactive {
		return env.secretLine(limit)
	}
	return env.prompt("Enter password: ", true)
}

// secretLine reads a new secret of up to limit bytes from a line of standard input. Trailing spaces
// are kept, since the secret has to match what browsers and initiators send.
func (env *Env) secretLine(limit int64) (string, error) {
	line, err := bufio.NewReader(io.LimitReader(smallfile.NewDecoder(env.In), limit+3)).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return "", err
	}
	line = strings.TrimRight(line, "\r\n")
	if strings.TrimRight(line, " \t") != line {
		fmt.Fprintln(env.Err, "warning: the password ends in white space, which is kept as part of it")
	}
	return line, nil
}
