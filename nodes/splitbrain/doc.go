// Package splitbrain decides when a node reports a split brain: a replica that differs, a copied disk, or a rival cluster.
// It stops no node, because a node cannot know which side is right.
package splitbrain
