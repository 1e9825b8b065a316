// Package base holds only the black-box tests of the small helpers below it, which share one test binary.
package base
