package campanile

import (
	"context"
	"maps"
	"net/http"
	"net/url"
)

type page[T any] struct {
	Items         []T    `json:"items"`
	NextPageToken string `json:"next_page_token"`
}

// iterate returns an iterator over the items of all pages of a list. An error is its last item.
func iterate[T any](ctx context.Context, app *App, path string, query url.Values) func(yield func(T, error) bool) {
	return func(yield func(T, error) bool) {
		query := maps.Clone(query)
		query.Set("limit", "500")
		for {
			var found page[T]
			if err := app.do(ctx, request{method: http.MethodGet, path: path + "?" + query.Encode()}, &found); err != nil {
				var none T
				yield(none, err)
				return
			}
			for _, item := range found.Items {
				if !yield(item, nil) {
					return
				}
			}
			if found.NextPageToken == "" {
				return
			}
			query.Set("page_token", found.NextPageToken)
		}
	}
}

// Collect returns all items of an iterator such as [Task.Timers], or its error.
func Collect[T any](items func(yield func(T, error) bool)) (all []T, err error) {
	items(func(item T, failure error) bool {
		all, err = append(all, item), failure
		return err == nil
	})
	if err != nil {
		return nil, err
	}
	return all, nil
}
