module shop

go 1.22

require example.com/campanile v0.5.0

replace example.com/campanile => ../../../sdk/go
