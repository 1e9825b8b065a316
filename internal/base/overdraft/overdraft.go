// Package overdraft counts memory that a library must take at once against the budgets of the server around it. The library
// does not wait, since its caller may hold a part of the same budget; other users of the budget wait until it is returned.
package overdraft

import "sync"

// Account is a budget that can be overdrawn. Its method must not block.
type Account interface {
	// Overdraw takes n bytes whether they are free or not. A negative n returns them.
	Overdraw(n int64)
}

var open struct {
	sync.Mutex
	accounts map[Account]struct{}
}

// Register adds an account of this process, until [Unregister].
func Register(a Account) {
	open.Lock()
	defer open.Unlock()
	if open.accounts == nil {
		open.accounts = map[Account]struct{}{}
	}
	open.accounts[a] = struct{}{}
}

// Unregister removes an account. What it was charged is still returned to it.
func Unregister(a Account) {
	open.Lock()
	defer open.Unlock()
	delete(open.accounts, a)
}

// Charge takes n bytes from every registered account. The caller calls release once.
func Charge(n int64) (release func()) {
	open.Lock()
	defer open.Unlock()
	var charged []Account
	for a := range open.accounts {
		a.Overdraw(n)
		charged = append(charged, a)
	}
	return func() {
		for _, a := range charged {
			a.Overdraw(-n)
		}
	}
}
