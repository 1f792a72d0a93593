// Package demo plays the clients of an imaginary shop, so that a newcomer has something to look at. It takes locks only below /demo-shop,
// and changes no values, rules or permissions.
package demo
