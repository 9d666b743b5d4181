"""The configuration: its sections, where values come from, and what the parts of a node take of it.

A node that serves never loads the schema, because its library takes 18 MB (`handover.py`). So other files of the
server import the schema for types alone. They import nothing else in that way.
"""

FOUR_LETTER_WORDS = (
    "apiv clrs conf cons crst csnp dirs dump envi ftfl isro lgif mntr pfev rqld ruok srst srvr stat uptm wchc wchp "
    "wchs ydld"
).split()
"""The commands that there are. What they say is the admin package's. A node that serves needs them too."""
