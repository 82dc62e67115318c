module shop

go 1.22

require example.com/campanile v0.6.0

replace example.com/campanile => ../../../sdk/go
