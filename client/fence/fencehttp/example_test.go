package fencehttp_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"

	"lockstep/client"
	"lockstep/client/fence"
	"lockstep/client/fence/fencehttp"
)

// The server accepts writes from the current lock holder and rejects writes from a stale one.
func Example() {
	orders := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { fmt.Println("written") })
	guard := fence.New(new(fence.Memory))
	server := fencehttp.Handler(guard, func(r *http.Request) string { return r.URL.Path }, orders)

	write := func(token, floor client.Token) {
		r := httptest.NewRequest(http.MethodPut, "/orders/42", http.NoBody)
		fencehttp.SetHeader(r.Header, token, floor) // g.Token(), g.Floor()
		w := httptest.NewRecorder()
		server.ServeHTTP(w, r)
		fmt.Println(w.Code)
	}
	write(33, 30)
	write(34, 33)
	write(33, 30) // the first holder resumes after a pause
	// Output:
	// written
	// 200
	// written
	// 200
	// 412
}
