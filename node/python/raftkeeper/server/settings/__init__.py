"""The configuration: its sections, where values come from, and what the parts of a node take of it."""

FOUR_LETTER_WORDS = (
    "apiv conf cons crst csnp dirs dump envi ftfl isro lgif mntr pfev rqld ruok srst srvr stat uptm wchc wchp "
    "wchs ydld"
).split()
"""The commands that there are. What they say is the admin package's. They stand here and not in the schema,
because a node that serves never loads the schema (`handover.py`)."""
