// Package consumergroup is the state machine of one group of the consumer protocol (KIP-848). Package coordinator keeps
// the group's offsets and converts it from and to the classic protocol.
//
// Three epochs drive it. The group epoch rises when members, subscriptions or subscribed topics change. The next
// heartbeat computes a target assignment for that epoch. Each member then converges on its target in its own
// heartbeats: it first revokes what it is to lose, which moves its member epoch to the target's, and then gets each new
// partition once the previous owner has released it. So no partition has two owners, and nobody waits for the whole group.
//
// Every durable change is a [Record] that is passed to the [Host] and applied by the same code that replays it.
package consumergroup
