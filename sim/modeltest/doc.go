// Package modeltest checks that the engine and the model that judges it agree. It applies random
// logs to both and compares every response, every change and every read.
//
// The package contains only tests. It is the only place that imports both the engine and the model.
package modeltest
