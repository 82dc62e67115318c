package main

import (
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"example.com/campanile/campaniletest"
)

func TestOnlyCustomersWithoutAPurchaseAreReminded(t *testing.T) {
	var outbox strings.Builder
	shop := newShop(settings{namespace: "shop", reportCron: "0 7 * * *", trial: time.Hour, outbox: &outbox})
	cluster := campaniletest.New(t, shop.app)
	for _, request := range [][2]string{{"PUT", "ada"}, {"PUT", "bob"}, {"POST", "bob/purchase"}} {
		response, body := httptest.NewRecorder(), strings.NewReader(`{"time_zone": "Europe/Berlin"}`)
		shop.routes().ServeHTTP(response, httptest.NewRequest(request[0], "/customers/"+request[1], body))
		if response.Code != 200 {
			t.Fatal(request, response.Body)
		}
	}
	results := cluster.Advance(time.Hour)
	if len(results) != 1 || !strings.Contains(outbox.String(), `"customer":"ada"`) {
		t.Error(results, outbox.String())
	}
}
