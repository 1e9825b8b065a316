// Package service holds what every subsystem of a node shares: logger, clock, metrics and lifetime.
package service
