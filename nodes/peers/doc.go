// Package comparebench connects a node to other nodes and to clients. It keeps one connection per pair of
// nodes, checks the Hello of every stream, and passes the stream to the handler registered for it.
// It rejects nodes and clients that do not belong to the cluster. It never reads what a stream
// carries after the Hello.
package peers
