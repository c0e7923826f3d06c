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
	"pstorage/meta/smallfile"
)

const (
	// MaxPassword is the length of the longest password, in bytes.
	MaxPassword = 1024
	// MaxPasswordFile allows for UTF-16 and trailing blank lines.
	MaxPasswordFile = 4 * MaxPassword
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
		return nil, Usagef("-p asks for the password, but there is no terminal: give --password-file")
	}
	first, err := env.Prompt("Please enter password for cluster: ")
	if err != nil {
		return nil, err
	}
	if isNew {
		second, err := env.Prompt("Verify password: ")
		if err != nil {
			return nil, err
		}
		if !bytes.Equal(first, second) {
			return nil, Usagef("the two passwords differ")
		}
	}
	return checkPasswords(string(first))
}

// Prompt asks for a password on the terminal.
func (env *Env) Prompt(text string) ([]byte, error) {
	fmt.Fprint(env.Err, text)
	defer fmt.Fprintln(env.Err)
	return env.ReadPassword()
}

// ReadPasswordFile returns the file's text without a byte order mark and trailing white space. The
// other readings keep them: a typed password may end in a space, and clusters created by older
// versions have the file's bytes as their password.
func ReadPasswordFile(path string) (Passwords, error) {
	data, err := smallfile.Read(path, MaxPasswordFile)
	if errors.Is(err, smallfile.ErrTooLarge) {
		return nil, Usagef("%s: a password has 1 to %d bytes", path, MaxPassword)
	}
	if err != nil {
		return nil, err
	}
	text := strings.TrimRight(smallfile.Decode(data), "\r\n")
	return checkPasswords(strings.TrimRight(text, " \t\r\n"), text, string(bytes.TrimRight(data, "\r\n")))
}

func checkPasswords(readings ...string) (Passwords, error) {
	valid := slices.DeleteFunc(slices.Compact(readings), func(p string) bool { return p == "" || len(p) > MaxPassword })
	if len(valid) == 0 {
		return nil, Usagef("a password has 1 to %d bytes", MaxPassword)
	}
	return valid, nil
}

// NewSecret asks twice for a new secret. Without a terminal it calls SecretLine.
func (env *Env) NewSecret(limit int64) (string, error) {
	if !env.Interactive {
		return env.SecretLine(limit)
	}
	first, err := env.Prompt("Enter password: ")
	if err != nil {
		return "", err
	}
	second, err := env.Prompt("Verify password: ")
	if err == nil && !bytes.Equal(first, second) {
		err = Usagef("the two passwords differ")
	}
	return string(first), err
}

// SecretLine reads a new secret of up to limit bytes from a line of standard input. Trailing spaces
// are kept, since the secret has to match what browsers and initiators send.
func (env *Env) SecretLine(limit int64) (string, error) {
	line, err := bufio.NewReader(io.LimitReader(smallfile.NewDecoder(env.In), limit+3)).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return "", err
	}
	line = strings.TrimRight(line, "\r\n")
	if strings.TrimRight(line, " \t") != line {
		fmt.Fprintln(env.Err, "warning: the password ends in white space, which is a part of it")
	}
	return line, nil
}
