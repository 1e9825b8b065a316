package cli

// ExitError is an error with an exit code of its own.
type ExitError struct {
	Code int
	Text string
}

func (e *ExitError) Error() string { return e.Text }
