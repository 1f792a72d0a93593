// Package semaphore provides a distributed counting semaphore for limiting concurrency across machines.
//
// If a process dies, its permits are released when its session expires. Permits are granted in queue order, so
// small requests cannot starve a large one. All users must agree on the total number of permits. While the
// semaphore is in use, a request with a different total fails with [client.ReasonPermitsMismatch].
//
//	crawlers := semaphore.New(session, "/crawlers", 5)
//	err := crawlers.Do(ctx, 1, func(ctx context.Context, _ *client.Grant) error { return crawl(ctx) })
//
// To acquire several semaphores or locks atomically, use [client.Session.Locks].
package semaphore
