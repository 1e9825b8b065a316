// Package views runs the model of views against a node whose clock the test sets, so that rows expire by real retention.
package views
