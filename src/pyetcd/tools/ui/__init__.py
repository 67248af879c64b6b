"""The web page of `etcdctl ui`, and the local server behind it.

    page/views/*.js ─► POST /api/NAME ─► server ─► guard ─► actions ─► pyetcd.explore ─► the cluster

`page/` holds plain ES modules that are served as they are written; `page/app.js` lists the views.
`actions.py` lists what the page can ask for, and which of these requests write.

Start at `server`. `guard` has the safety rules.
"""
