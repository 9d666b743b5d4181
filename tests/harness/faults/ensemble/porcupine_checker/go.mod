// The Porcupine checker for fault histories (make faults ARGS=--porcupine).
module raftkeeper/porcupinechecker

go 1.27

require github.com/anishathalye/porcupine v1.3.1
