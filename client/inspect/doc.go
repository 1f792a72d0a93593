// Package inspect diagnoses lock contention, and changes nothing. It searches locks and sessions,
// explains why a request is waiting, and returns the wait graph.
//
//	x, err := inspect.New(c).Explain(ctx, "/orders/eu/42", 10)
package inspect
