package PVE::APIClient::LWP;

# An empty stand-in for a module that the trial loads but does not use.

1;
