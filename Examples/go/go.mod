module example.com/latchd-worker

go 1.19

require example.com/latchd v0.0.0

replace example.com/latchd => ../../Clients/go
