// Package clientauth gives client commands their TLS and login options, from flags, then TIDEMARK_CLIENT_* variables, then a
// Kafka client.properties file.
package clientauth

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/tidemark-io/tidemark/internal/cli"
	"github.com/tidemark-io/tidemark/internal/service/security/certs"
	"github.com/tidemark-io/tidemark/internal/service/security/sasl"
)

// Flags are the options of one command.
type Flags struct {
	command *cobra.Command
	load    func() (*Settings, error)
}

const envPrefix = "TIDEMARK_CLIENT_"

// AddFlags adds the options to c and its subcommands.
func AddFlags(c *cobra.Command) *Flags {
	f := &Flags{command: c}
	f.load = sync.OnceValues(f.resolve)
	flags := c.PersistentFlags()
	flags.Bool("tls", false, "connect with TLS; implied by --tls-ca and --client-cert")
	for _, o := range [][3]string{
		{"tls-ca", "FILE", "verify the server against these PEM certificates instead of the system's"},
		{"client-cert", "FILE", "authenticate with this PEM certificate"},
		{"client-key", "FILE", "the private key of --client-cert, unless it is in the same file"},
		{"user", "NAME[:PASSWORD]", "log in as this user; the password may come from $" + envPrefix + "PASSWORD or a prompt"},
		{"sasl-mechanism", "NAME", "SCRAM-SHA-512 (the default), SCRAM-SHA-256, PLAIN or OAUTHBEARER"},
		{"token-file", "FILE", "log in with the OAuth access token or the API token in this file"},
		{"command-config", "FILE", "read TLS and SASL settings from a Kafka client.properties file"},
	} {
		flags.String(o[0], "", o[2])
		cli.NameValue(flags, o[0], o[1])
	}
	return f
}

// Settings reads the options once. Nil Flags have none.
func (f *Flags) Settings() (*Settings, error) {
	if f == nil {
		return &Settings{}, nil
	}
	return f.load()
}

// value returns a flag if it was given, and otherwise a variable.
func (f *Flags) value(flag, variable string) string {
	if given := f.command.PersistentFlags().Lookup(flag); given.Changed {
		return given.Value.String()
	}
	return os.Getenv(envPrefix + variable)
}

func (f *Flags) resolve() (*Settings, error) {
	s := &Settings{}
	if file := f.value("command-config", "CONFIG"); file != "" {
		unused, err := s.readProperties(file)
		if err != nil {
			return nil, err
		}
		if len(unused) > 0 {
			f.command.PrintErrf("%s: not used by this command: %s\n", file, strings.Join(unused, ", "))
		}
	}
	fromFile := *s
	if err := f.applyTLS(s); err != nil {
		return nil, err
	}
	if err := f.applyLogin(s); err != nil {
		return nil, err
	}
	f.warnOfOverrides(&fromFile, s)
	return s, s.validate()
}

// warnOfOverrides names the variables that change who logs in although --command-config was given. Whoever names a user's file
// expects that user's rights, not those of credentials exported earlier.
func (f *Flags) warnOfOverrides(fromFile, final *Settings) {
	flags := f.command.PersistentFlags()
	if !flags.Changed("command-config") {
		return
	}
	var winners []string
	note := func(variable string, overrides bool) {
		if overrides && os.Getenv(envPrefix+variable) != "" {
			winners = append(winners, envPrefix+variable)
		}
	}
	byFlag := flags.Changed("user") || flags.Changed("token-file")
	otherLogin := !byFlag && (final.user != fromFile.user || final.password != fromFile.password)
	note("USER", otherLogin)
	note("PASSWORD", otherLogin && final.user != "")
	note("TOKEN", !byFlag)
	note("TOKEN_FILE", !byFlag)
	note("CERT", !flags.Changed("client-cert"))
	if len(winners) > 0 {
		cli.Warnf(f.command, "the credentials in %s override --command-config %s; unset them to use the file's",
			strings.Join(winners, " and "), f.value("command-config", "CONFIG"))
	}
}

func (f *Flags) applyTLS(s *Settings) (err error) {
	if file := f.value("tls-ca", "CA"); file != "" {
		if s.cas, err = certs.LoadCAs(file); err != nil {
			return err
		}
		s.TLS = true
	}
	if cert, key := f.value("client-cert", "CERT"), f.value("client-key", "KEY"); cert != "" {
		pair, err := certs.LoadKeyPair(cert, cmp.Or(key, cert))
		if err != nil {
			return err
		}
		s.certificate, s.TLS = &pair, true
	} else if key != "" {
		return errors.New("--client-key needs --client-cert")
	}
	flags := f.command.PersistentFlags()
	implied := s.TLS && !flags.Changed("tls") && (flags.Changed("tls-ca") || flags.Changed("client-cert"))
	if text := f.value("tls", "TLS"); text != "" && !implied {
		if s.TLS, err = strconv.ParseBool(text); err != nil {
			return fmt.Errorf("%sTLS is true or false, not %q", envPrefix, text)
		}
	}
	return nil
}

func (f *Flags) applyLogin(s *Settings) (err error) {
	flags := f.command.PersistentFlags()
	user, password, _ := strings.Cut(f.value("user", "USER"), ":")
	tokenFile, token := f.value("token-file", "TOKEN_FILE"), os.Getenv(envPrefix+"TOKEN")
	hasToken := tokenFile != "" || token != ""
	switch {
	case user != "" && hasToken && flags.Changed("user") == flags.Changed("token-file"):
		return errors.New("both a user and a token are given")
	case hasToken && !flags.Changed("user"):
		s.user, s.mechanism, s.token = "", "", tokenFrom(tokenFile, token)
	case user != "" && user != s.user:
		s.user, s.password, s.token = user, "", nil
		if strings.EqualFold(s.mechanism, sasl.OAuthBearer) {
			s.mechanism = ""
		}
	}
	s.mechanism = strings.ToUpper(cmp.Or(f.value("sasl-mechanism", "MECHANISM"), s.mechanism))
	s.password = cmp.Or(password, os.Getenv(envPrefix+"PASSWORD"), s.password)
	if s.user == "" || s.password != "" {
		return nil
	}
	if s.password, err = Prompt(f.command, "Password for "+s.user+": "); errors.Is(err, ErrNoTerminal) {
		return fmt.Errorf("user %q has no password: set %sPASSWORD", s.user, envPrefix)
	}
	return err
}

// ErrNoTerminal says that there is nobody to ask for a password.
var ErrNoTerminal = errors.New("standard input is not a terminal")

// Prompt reads a password from the terminal without echo.
func Prompt(c *cobra.Command, prompt string) (string, error) {
	in, ok := c.InOrStdin().(*os.File)
	if !ok || !term.IsTerminal(int(in.Fd())) || !term.IsTerminal(int(os.Stderr.Fd())) { // shell completion discards stderr
		return "", ErrNoTerminal
	}
	c.PrintErr(prompt)
	defer c.PrintErrln()
	return readPassword(c.Root().Context(), int(in.Fd()))
}

// readPassword reads a line without echo. When ctx ends it restores the terminal and abandons the read, which cannot be interrupted.
func readPassword(ctx context.Context, terminal int) (string, error) {
	state, err := term.GetState(terminal)
	if err != nil {
		return "", err
	}
	var password []byte
	done := make(chan struct{})
	go func() {
		defer close(done)
		password, err = term.ReadPassword(terminal)
	}()
	select {
	case <-done:
		return string(password), err
	case <-ctx.Done():
		return "", errors.Join(ctx.Err(), term.Restore(terminal, state))
	}
}
