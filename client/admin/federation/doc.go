// Package federation manages a federation, a group of clusters across which lock paths are sharded. It
// adds and removes clusters and moves ranges of paths between them. Applications that only acquire
// locks do not need it, because package client routes requests automatically.
//
// Clusters never communicate directly, so an [Operator] relays all data between them. It stores no
// state, which means that any call can be interrupted and retried, even while another Operator is
// running. See docs/operate/sharding.md for the procedures and tla/Move.tla for the safety model.
//
// All calls require operator access on every cluster. Errors from package admin are wrapped in a
// [ClusterError]. An invalid change fails with [client.ErrInvalid] and [client.ReasonRouteConflict].
package federation
